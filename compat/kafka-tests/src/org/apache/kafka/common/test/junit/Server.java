package org.apache.kafka.common.test.junit;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import kafka.server.KafkaConfig;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.metadata.properties.MetaProperties;
import org.apache.kafka.metadata.properties.MetaPropertiesEnsemble;
import org.apache.kafka.metadata.properties.MetaPropertiesVersion;
import org.apache.kafka.metadata.properties.PropertiesUtils;
import org.apache.kafka.server.ProcessRole;

/** Runs a server in a separate process that a test has constructed from a configuration. */
class Server extends Child {
    private static final long TIMEOUT_MS = 30_000;

    private final MetaPropertiesEnsemble folders;
    private final CompletableFuture<Map<Integer, InetSocketAddress>> voters;
    private final Collection<Server> all;
    private final Map<String, Integer> ports = new HashMap<>();
    private Admin own;

    Server(KafkaConfig config, MetaPropertiesEnsemble folders, CompletableFuture<Map<Integer, InetSocketAddress>> voters, Collection<Server> all)
            throws Exception {
        super(Files.createTempDirectory("kafka-tests-"));
        this.config = config;
        this.folders = folders;
        this.voters = voters;
        this.all = all;
        ports.put("", counted.port); // The HTTP port for metrics, which is not a Kafka listener.
        for (String listener : config.originals().get("listeners").toString().split(",")) {
            int wanted = Integer.parseInt(listener.substring(listener.lastIndexOf(':') + 1).trim());
            ports.put(name(listener), wanted == 0 ? freePort() : wanted);
        }
    }

    private static String name(String listener) {
        return listener.substring(0, listener.indexOf(':')).trim().toUpperCase();
    }

    /** Port of a listener. For a listener that the test added at runtime, looks up which port the process has opened. */
    @Override
    int port(String listener) {
        Integer known = ports.get(listener.toUpperCase());
        return known != null ? known : Sockets.another(id(), Set.copyOf(ports.values()));
    }

    int firstPort() {
        return port(name(config.originals().get("listeners").toString()));
    }

    @Override
    String clusterId() {
        return folders.clusterId().orElseThrow();
    }

    private boolean isBroker() {
        return config.processRoles().contains(ProcessRole.BrokerRole);
    }

    @Override
    List<Child> brokers() {
        Stream<Server> others = all.stream().filter(server -> server != this);
        return Stream.concat(Stream.of(this), others).filter(Server::isBroker).collect(Collectors.toList());
    }

    /** For a broker, asks the broker itself. For a controller, asks any broker. */
    @Override
    synchronized Admin own() {
        if (own == null) {
            List<Server> asked = all.stream().filter(server -> isBroker() ? server == this : server.isBroker()).toList();
            own = Access.admin(asked);
            if (own == null) {
                // Closes idle connections soon, because tests count and limit connections. If only one is allowed, the test's own connection has to
                // wait for that.
                own = Admin.create(Map.of("connections.max.idle.ms", "200", "request.timeout.ms", "1000", "bootstrap.servers", asked.stream()
                    .map(server -> "localhost:" + server.port(server.config.interBrokerListenerName().value())).collect(Collectors.joining(","))));
            }
        }
        return own;
    }

    @Override
    synchronized void hangUp() {
        Utils.closeQuietly(own, "admin");
        own = null;
    }

    /** Chooses ports for listeners without one before the start, so that a restart uses the same ports. */
    @Override
    synchronized void start() {
        if (isRunning()) {
            return;
        }
        try {
            Map<String, Object> values = new HashMap<>(config.originalsFromThisConfig());
            for (String key : new String[] {"listeners", "advertised.listeners"}) {
                values.computeIfPresent(key, (same, listeners) -> Arrays.stream(listeners.toString().split(","))
                    .map(listener -> listener.replaceAll(":0$", ":" + port(name(listener)))).collect(Collectors.joining(",")));
            }
            if (!values.containsKey("log.dir")) {
                values.putIfAbsent("log.dirs", config.metadataLogDir());
            }
            values.put("controller.quorum.voters", voters.get().entrySet().stream()
                .map(voter -> voter.getKey() + "@localhost:" + voter.getValue().getPort()).collect(Collectors.joining(",")));
            if (isBroker() && config.logDirs().size() > 1) {
                values.putIfAbsent("metadata.log.dir", metadata());
            }
            write(values);
            super.start();
        } catch (Exception error) {
            throw new IllegalStateException(error);
        }
    }

    /** Creates a separate folder for the metadata log. Tests remove a log dir, and a broker (also Apache Kafka's) exits if its metadata log is in it. */
    private String metadata() throws IOException {
        Path folder = Files.createDirectories(home.resolve("metadata"));
        MetaProperties known = new MetaProperties.Builder().setVersion(MetaPropertiesVersion.V1).setClusterId(clusterId())
            .setNodeId(config.nodeId()).setDirectoryId(Uuid.randomUuid()).build();
        PropertiesUtils.writePropertiesFile(known.toProperties(), folder.resolve("meta.properties").toString(), false);
        return folder.toString();
    }

    Void startBroker() throws Exception {
        start();
        long end = System.currentTimeMillis() + TIMEOUT_MS;
        while (!isKnown()) {
            if (!isRunning() || System.currentTimeMillis() > end) {
                throw new IllegalStateException("no broker: " + log());
            }
            Thread.sleep(20);
        }
        Access.allow(this);
        return null;
    }

    private boolean isKnown() throws InterruptedException {
        try {
            return own().describeCluster().nodes().get(1, TimeUnit.SECONDS).stream().anyMatch(node -> node.id() == config.nodeId());
        } catch (ExecutionException | TimeoutException notYet) {
            return false;
        }
    }

    void remove() throws Exception {
        hangUp();
        access.close();
        stop();
        Utils.delete(home.toFile());
    }
}
