package ottla.junit;

import java.io.IOException;
import java.io.InputStream;
import java.io.StringReader;
import java.io.UncheckedIOException;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.UnaryOperator;
import org.springframework.core.io.DefaultResourceLoader;

/** The broker that an {@link EmbeddedOttla} describes. It needs neither JUnit nor, for most attributes, Spring. */
final class AnnotatedBroker {
    static final String SPRING_TYPE = "org.springframework.kafka.test.EmbeddedKafkaBroker";
    private static final String BROKERS_PROPERTY = "spring.embedded.kafka.brokers";

    final OttlaBroker broker;
    final int partitions;
    /** The topics of the annotation, and those that were added through Spring's type. */
    final Set<String> topics = ConcurrentHashMap.newKeySet();
    /** The properties that have the broker's address. */
    final Map<String, Object> addresses = new HashMap<>();

    AnnotatedBroker(EmbeddedOttla annotation, OttlaOptions options, UnaryOperator<String> placeholders) {
        partitions = annotation.partitions();
        int count = Math.max(annotation.count(), annotation.value());
        Arrays.stream(annotation.topics()).map(placeholders).forEach(topics::add);
        broker = OttlaBroker.start(options.brokers(count)
                .topics(topics.stream().map(topic -> topic + ":" + partitions).toArray(String[]::new))
                .defaults(defaults(annotation, count))
                .settings(settings(annotation, placeholders))
                .ignoringUnknownSettings());
        addresses.put(BROKERS_PROPERTY, broker.bootstrapServers());
        if (!annotation.bootstrapServersProperty().isBlank()) {
            addresses.put(annotation.bootstrapServersProperty(), broker.bootstrapServers());
        }
        // Spring Kafka sets these too, and applications that a test starts by hand rely on them.
        System.getProperties().putAll(addresses);
    }

    private static Map<String, Object> defaults(EmbeddedOttla annotation, int count) {
        Map<String, Object> settings = new HashMap<>(
                Map.of("num.partitions", annotation.partitions(), "default.replication.factor", count, "min.insync.replicas", 1));
        if (String.join("\n", annotation.brokerProperties()).contains("EXTERNAL://")) {
            // In KRaft mode, Spring's broker has these two listeners, and tests give them fixed ports.
            settings.put("listener.security.protocol.map", "EXTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT");
            settings.put("inter.broker.listener.name", "EXTERNAL");
        }
        int[] fixed = Arrays.stream(annotation.ports()).filter(port -> port != 0).toArray();
        if (fixed.length > 1 || (fixed.length == 1 && count > 1)) {
            throw new IllegalArgumentException("@EmbeddedOttla supports a fixed port only for a single broker. "
                    + "Remove `ports`, and take the addresses from ${" + BROKERS_PROPERTY + "}.");
        }
        Arrays.stream(fixed).forEach(port -> settings.put("listeners", "PLAINTEXT://localhost:" + port));
        return settings;
    }

    private static Map<String, String> settings(EmbeddedOttla annotation, UnaryOperator<String> placeholders) {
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
            throw new UncheckedIOException("The broker properties cannot be read: " + error.getMessage(), error);
        }
        Map<String, String> settings = new HashMap<>();
        properties.forEach((key, value) -> settings.put((String) key, (String) value));
        return settings;
    }

    /** Returns an {@code EmbeddedKafkaBroker}, if the project has this interface. Before Spring Kafka 3.1, it was a class. */
    Optional<Object> asSpringType() {
        try {
            boolean isInterface = Class.forName(SPRING_TYPE, false, getClass().getClassLoader()).isInterface();
            return isInterface ? Optional.of(new SpringKafkaBroker(this)) : Optional.empty();
        } catch (ClassNotFoundException absent) {
            return Optional.empty();
        }
    }

    void close() {
        addresses.forEach(System.getProperties()::remove);
        broker.close();
    }
}
