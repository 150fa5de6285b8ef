package ottla.junit;

import java.io.IOException;
import java.io.InputStream;
import java.io.StringReader;
import java.io.UncheckedIOException;
import java.util.Arrays;
import java.util.Comparator;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.UnaryOperator;
import java.util.stream.Collectors;
import org.springframework.core.io.DefaultResourceLoader;

/** The broker that an {@link EmbeddedOttla} describes. It needs neither JUnit nor, for most attributes, Spring. */
final class AnnotatedBroker {
    static final String BEAN_NAME = "embeddedKafka";
    static final String BROKERS_PROPERTY = "spring.embedded.kafka.brokers";
    /** These describe how Spring's cluster is laid out. Ottla has its own controller, and keeps its data in memory. */
    private static final Set<String> IGNORED_SETTINGS = Set.of("zookeeper.connect", "process.roles",
            "controller.quorum.voters", "controller.quorum.bootstrap.servers", "log.dirs");

    final OttlaBroker broker;
    final int count;
    final int partitions;
    /** The topics of the annotation, and those that were added through Spring's type. */
    final Set<String> topics = ConcurrentHashMap.newKeySet();
    /** The properties that have the broker's address. */
    final Map<String, Object> addresses = new HashMap<>();

    AnnotatedBroker(Attributes attributes, OttlaOptions options, UnaryOperator<String> placeholders) {
        EmbeddedOttla annotation = attributes.annotation();
        count = attributes.count();
        partitions = attributes.partitions();
        for (String topic : Arrays.stream(annotation.topics()).map(placeholders).toList()) {
            Attributes.require(topic.matches("[\\w.-]+"),
                    "a name in `topics` must consist of letters, digits, '.', '_' and '-', but one is '" + topic + "'");
            topics.add(topic);
        }
        Map<String, String> settings = settings(annotation, placeholders);
        settings.computeIfPresent("listeners", (key, listeners) -> withSpringsFirst(listeners, attributes));
        broker = OttlaBroker.start(options.brokers(count)
                .firstBrokerId(0)
                .ports(attributes.ports())
                .topics(topics.stream().map(topic -> topic + ":" + partitions).toArray(String[]::new))
                .defaults(defaults(settings.getOrDefault("listeners", "")))
                .settings(settings)
                .terms(Terms.ANNOTATION));
        addresses.put(BROKERS_PROPERTY, broker.bootstrapServers());
        if (!annotation.bootstrapServersProperty().isBlank()) {
            addresses.put(annotation.bootstrapServersProperty(), broker.bootstrapServers());
        }
        // Spring Kafka sets these too, and applications that a test starts by hand rely on them.
        System.getProperties().putAll(addresses);
    }

    private Map<String, Object> defaults(String listeners) {
        Map<String, Object> settings = new HashMap<>(
                Map.of("num.partitions", partitions, "default.replication.factor", count, "min.insync.replicas", 1));
        if (listeners.contains("EXTERNAL://")) {
            // In KRaft mode, Spring's broker has these two listeners, and tests give them fixed ports.
            settings.put("listener.security.protocol.map", "EXTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT");
            settings.put("inter.broker.listener.name", "EXTERNAL");
        }
        return settings;
    }

    /** Ottla's address is that of its first listener. Spring's has the port in {@code ports}, or a fixed name. */
    private static String withSpringsFirst(String listeners, Attributes attributes) {
        int port = attributes.ports().stream().findFirst().orElse(0);
        String springs = port != 0 ? ".*:" + port : attributes.isKraft() ? "(?i)EXTERNAL:.*" : "(?i)PLAINTEXT:.*";
        return Arrays.stream(listeners.split(",")).map(String::strip)
                .sorted(Comparator.comparing(listener -> !listener.matches(springs)))
                .collect(Collectors.joining(","));
    }

    static Map<String, String> settings(EmbeddedOttla annotation, UnaryOperator<String> placeholders) {
        Properties properties = new Properties();
        try {
            if (!annotation.brokerPropertiesLocation().isBlank()) {
                String location = placeholders.apply(annotation.brokerPropertiesLocation());
                try (InputStream file = new DefaultResourceLoader().getResource(location).getInputStream()) {
                    properties.load(file);
                }
                properties.replaceAll((key, value) -> placeholders.apply((String) value));
            }
            properties.load(new StringReader(placeholders.apply(String.join("\n", annotation.brokerProperties()))));
        } catch (IOException error) {
            throw new UncheckedIOException(
                    "Invalid @EmbeddedOttla: `brokerPropertiesLocation` cannot be read: " + error.getMessage(), error);
        }
        Map<String, String> settings = new HashMap<>();
        properties.forEach((key, value) -> settings.put((String) key, (String) value));
        settings.keySet().removeAll(IGNORED_SETTINGS);
        return settings;
    }

    void close() {
        addresses.forEach(System.getProperties()::remove);
        broker.close();
    }
}
