package org.apache.kafka.common.test.junit;

import static org.mockito.Mockito.mock;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import kafka.server.BrokerServer;
import kafka.server.ControllerServer;
import kafka.server.KafkaBroker;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.QuorumInfo;
import org.apache.kafka.clients.admin.TopicDescription;
import org.apache.kafka.clients.consumer.GroupProtocol;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.test.ClusterInstance;
import org.apache.kafka.common.test.api.ClusterConfig;
import org.apache.kafka.common.test.api.Type;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.metadata.storage.Formatter;
import org.apache.kafka.server.fault.FaultHandlerException;
import org.mockito.Mockito;

/** The cluster that a test requests, with a process for each node. */
public class Cluster implements ClusterInstance {
    /** With ALONE, tests that request several controllers get one controller and one broker. */
    private static final boolean ALONE = System.getenv("ALONE") != null;
    private static final long TIMEOUT_MS = 30_000;
    /** The default of reconnect.backoff.max.ms. */
    private static final long MAX_BACKOFF_MS = 1_000;
    private static final int FIRST_CONTROLLER = 3000;

    private final ClusterConfig config;
    private final boolean combined;
    private final String id = Uuid.randomUuid().toString();
    private final Map<Integer, Node> nodes = new TreeMap<>();
    private final Map<Integer, KafkaBroker> brokers = new TreeMap<>();
    private final Map<Integer, ControllerServer> controllers = new TreeMap<>();
    private Path base;
    private boolean started;
    private boolean stopped;
    private Admin own;

    public Cluster(ClusterConfig asked, boolean combined) {
        this.config = ALONE ? alone(asked) : asked;
        this.combined = combined;
    }

    private static ClusterConfig alone(ClusterConfig asked) {
        Map<String, String> properties = new HashMap<>(asked.serverProperties());
        for (String key : List.of("offsets.topic.replication.factor", "transaction.state.log.replication.factor",
                "transaction.state.log.min.isr", "min.insync.replicas", "default.replication.factor")) {
            properties.put(key, "1");
        }
        return ClusterConfig.builder(asked).setBrokers(1).setControllers(1).setServerProperties(properties).build();
    }

    public void format() throws Exception {
        if (base != null) {
            return;
        }
        base = Files.createTempDirectory("kafka-tests-");
        for (int number = 0; number < config.numBrokers(); number++) {
            boolean both = combined && number < config.numControllers();
            nodes.put(number, new Node(number, true, both, base, this));
        }
        for (int number = combined ? config.numBrokers() : 0; number < config.numControllers(); number++) {
            int node = combined ? number : FIRST_CONTROLLER + number;
            nodes.put(node, new Node(node, false, true, base, this));
        }
        for (Node node : nodes.values()) {
            Map<String, Object> properties = new HashMap<>(config.serverProperties());
            properties.putAll(quorum());
            complete(properties, node);
            node.configure(properties);
            Formatter formatter = new Formatter().setClusterId(id).setReleaseVersion(config.metadataVersion())
                .setUnstableFeatureVersionsEnabled(true).setControllerListenerName(config.controllerListenerName().value());
            config.features().forEach((feature, level) -> {
                if (!feature.featureName().equals("metadata.version")) {
                    formatter.setFeatureLevel(feature.featureName(), level);
                }
            });
            node.format(formatter, config.standalone());
        }
    }

    private Map<String, String> quorum() {
        String voters = nodes.values().stream().filter(node -> node.controller)
            .map(node -> (config.standalone() ? "" : node.id + "@") + "localhost:" + node.controllerPort).collect(Collectors.joining(","));
        return Map.of(config.standalone() ? "controller.quorum.bootstrap.servers" : "controller.quorum.voters", voters);
    }

    private void complete(Map<String, Object> properties, Node node) {
        String clients = config.brokerListenerName().value();
        String forControllers = config.controllerListenerName().value();
        List<String> roles = new ArrayList<>();
        List<String> listeners = new ArrayList<>();
        if (node.broker) {
            roles.add("broker");
            listeners.add(clients + "://localhost:" + node.port);
        }
        if (node.controller) {
            roles.add("controller");
            listeners.add(forControllers + "://localhost:" + node.controllerPort);
        }
        properties.put("process.roles", String.join(",", roles));
        properties.put("node.id", Integer.toString(node.id));
        properties.put("log.dirs", String.join(",", node.dirs));
        properties.put("metadata.log.dir", node.dirs.get(0));
        properties.putIfAbsent("listeners", String.join(",", listeners));
        properties.putIfAbsent("inter.broker.listener.name", clients);
        properties.putIfAbsent("controller.listener.names", forControllers);
        properties.putIfAbsent("listener.security.protocol.map",
            clients + ":" + config.brokerSecurityProtocol().name + "," + forControllers + ":" + config.controllerSecurityProtocol().name);
        properties.putAll(config.perServerOverrideProperties().getOrDefault(node.id, Map.of()));
        properties.putIfAbsent("unstable.feature.versions.enable", "true");
        properties.putIfAbsent("unstable.api.versions.enable", "true");
        // Tests with this setting expect share groups to work without a place for their state, even on one broker.
        if ("".equals(properties.get("group.share.persister.class.name"))) {
            properties.putIfAbsent("share.coordinator.state.topic.replication.factor", "1");
            properties.putIfAbsent("share.coordinator.state.topic.num.partitions", "1");
        }
        Access.asKit(properties, config, node);
        // As in Kafka's test kit, because some tests fill the whole buffer.
        properties.putIfAbsent("log.cleaner.dedupe.buffer.size", "2097152");
    }

    @Override
    public void start() {
        if (started) {
            return;
        }
        started = true;
        try {
            format();
            for (Node node : nodes.values()) {
                node.start();
            }
            waitForReadyBrokers();
        } catch (Exception | AssertionError error) {
            String logs = logs();
            stop(); // The test kit does not call `stop` if the start fails.
            throw new IllegalStateException(logs, error);
        }
        for (Node node : nodes.values()) {
            if (node.broker) {
                BrokerServer broker = mock(BrokerServer.class, Mockito.RETURNS_DEEP_STUBS);
                Inside.broker(broker, node, () -> {
                    startBroker(node.id);
                    return null;
                });
                brokers.put(node.id, broker);
            }
            if (node.controller) {
                ControllerServer controller = mock(ControllerServer.class, Mockito.RETURNS_DEEP_STUBS);
                Inside.controller(controller, node);
                UncleanElections.measure(node);
                controllers.put(node.id, controller);
            }
        }
    }

    private String logs() {
        return nodes.values().stream().map(Node::log).collect(Collectors.joining());
    }

    /** Admin client of the test kit itself, separate from those of the test. */
    Admin own() {
        if (own == null) {
            own = Access.admin(with(node -> node.broker));
        }
        if (own == null) {
            own = admin();
        }
        return own;
    }

    private void await(String what, Callable<Boolean> done) throws InterruptedException {
        long end = System.currentTimeMillis() + TIMEOUT_MS;
        while (true) {
            try {
                if (done.call()) {
                    return;
                }
            } catch (Exception notYet) {
                // Try again.
            }
            if (System.currentTimeMillis() > end || nodes.values().stream().anyMatch(Node::hasFailed)) {
                throw new AssertionError(what + " was waited for in vain: " + logs());
            }
            Thread.sleep(20);
        }
    }

    @Override
    public void waitForReadyBrokers() throws InterruptedException {
        long running = nodes.values().stream().filter(node -> node.broker && node.isRunning()).count();
        await("all brokers", () -> own().describeCluster().nodes().get(5, TimeUnit.SECONDS).size() >= running);
    }

    @Override
    public void stop() {
        if (stopped) {
            return;
        }
        stopped = true;
        Utils.closeQuietly(own, "admin");
        nodes.values().forEach(node -> node.access.close());
        try {
            nodes.values().stream().filter(node -> !node.controller).forEach(Node::stop);
            nodes.values().forEach(Node::stop);
        } finally {
            try {
                Utils.delete(base.toFile());
            } catch (IOException left) {
                System.err.println(left);
            }
        }
    }

    @Override
    public void shutdownBroker(int broker) {
        nodes.get(broker).stopBroker();
    }

    @Override
    public void startBroker(int broker) {
        try {
            nodes.get(broker).start();
            waitForReadyBrokers();
            // Kafka's test kit opens the port early in a slow start, so tests expect that their clients can connect by now. While Java's share
            // consumer still backs off, it fails an acknowledgement with UnknownServerException without sending it.
            Thread.sleep(MAX_BACKOFF_MS);
        } catch (Exception error) {
            throw new IllegalStateException(error);
        }
    }

    @Override
    public void createTopic(String topic, int partitions, short replicas, Map<String, String> configs) throws InterruptedException {
        short possible = (short) Math.min(replicas, config.numBrokers());
        // The topic may already exist. Then it is used as it is.
        own().createTopics(List.of(new NewTopic(topic, partitions, possible).configs(configs)));
        waitTopicCreation(topic, partitions);
    }

    /** Waits until every broker knows the topic. If all brokers run, every partition must also have a leader. */
    @Override
    public void waitTopicCreation(String topic, int partitions) throws InterruptedException {
        boolean complete = with(node -> node.broker).stream().allMatch(Node::isRunning);
        for (Node node : nodes.values()) {
            if (node.broker && node.isRunning()) {
                try (Admin admin = admin(Map.of("bootstrap.servers", "localhost:" + node.port))) {
                    await("topic " + topic, () -> {
                        TopicDescription seen = admin.describeTopics(List.of(topic)).allTopicNames().get().get(topic);
                        return seen.partitions().size() == partitions
                            && seen.partitions().stream().allMatch(found -> !complete || found.leader() != null && found.leader().id() >= 0);
                    });
                }
            }
        }
    }

    @Override
    public void waitTopicDeletion(String topic) throws InterruptedException {
        for (Node node : nodes.values()) {
            if (node.broker && node.isRunning()) {
                try (Admin admin = admin(Map.of("bootstrap.servers", "localhost:" + node.port))) {
                    await("the end of topic " + topic, () -> !admin.listTopics().names().get().contains(topic));
                }
            }
        }
    }

    /** Waits until every broker has fetched everything that the controller has written by now. */
    @Override
    public void ensureConsistentMetadata(Collection<KafkaBroker> brokers, Collection<ControllerServer> controllers) throws InterruptedException {
        AtomicLong written = new AtomicLong(-1);
        await("the metadata on all brokers", () -> {
            QuorumInfo quorum = own().describeMetadataQuorum().quorumInfo().get();
            written.compareAndSet(-1, quorum.voters().get(0).logEndOffset());
            Set<Integer> running = with(node -> node.broker && !node.controller && node.isRunning()).stream().map(node -> node.id).collect(Collectors.toSet());
            return quorum.observers().stream().filter(seen -> running.contains(seen.replicaId()) && seen.logEndOffset() >= written.get()).count() == running.size();
        });
    }

    private List<Node> with(Predicate<Node> role) {
        return nodes.values().stream().filter(role).toList();
    }

    List<Child> brokersFrom(Node first) {
        Stream<Node> others = nodes.values().stream().filter(node -> node != first);
        return Stream.concat(Stream.of(first), others).filter(node -> node.broker).collect(Collectors.toList());
    }

    private static String addresses(List<Integer> ports) {
        return ports.stream().map(port -> "localhost:" + port).collect(Collectors.joining(","));
    }

    @Override
    public List<Integer> brokerBoundPorts() {
        return with(node -> node.broker).stream().map(node -> node.port).toList();
    }

    @Override
    public List<Integer> controllerBoundPorts() {
        return with(node -> node.controller).stream().map(node -> node.controllerPort).toList();
    }

    @Override
    public String bootstrapServers() {
        return addresses(brokerBoundPorts());
    }

    @Override
    public String bootstrapControllers() {
        return addresses(controllerBoundPorts());
    }

    @Override
    public Set<Integer> controllerIds() {
        return with(node -> node.controller).stream().map(node -> node.id).collect(Collectors.toSet());
    }

    @Override
    public Set<Integer> brokerIds() {
        return with(node -> node.broker).stream().map(node -> node.id).collect(Collectors.toSet());
    }

    @Override
    public Type type() {
        return combined ? Type.CO_KRAFT : Type.KRAFT;
    }

    @Override
    public Map<Integer, KafkaBroker> brokers() {
        return brokers;
    }

    @Override
    public Map<Integer, ControllerServer> controllers() {
        return controllers;
    }

    @Override
    public ClusterConfig config() {
        return config;
    }

    @Override
    public ListenerName clientListener() {
        return config.brokerListenerName();
    }

    @Override
    public ListenerName controllerListenerName() {
        return config.controllerListenerName();
    }

    @Override
    public String clusterId() {
        return id;
    }

    @Override
    public Set<GroupProtocol> supportedGroupProtocols() {
        return Set.of(GroupProtocol.CLASSIC, GroupProtocol.CONSUMER);
    }

    @Override
    public Optional<FaultHandlerException> firstFatalException() {
        return Optional.empty();
    }

    @Override
    public Optional<FaultHandlerException> firstNonFatalException() {
        return Optional.empty();
    }

    @Override
    public boolean started() {
        return started;
    }

    @Override
    public boolean stopped() {
        return stopped;
    }
}
