package ottla.junit;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.lang.reflect.Field;
import java.util.Arrays;
import java.util.Optional;
import org.springframework.objenesis.SpringObjenesis;
import org.springframework.test.context.TestContextAnnotationUtils;

/** Adapts to the project's version of spring-kafka-test. This class also loads if the project has none. */
final class SpringKafka {
    static final String BROKER = "org.springframework.kafka.test.EmbeddedKafkaBroker";
    private static final String ANNOTATION = "org.springframework.kafka.test.context.EmbeddedKafka";
    private static final String CONDITION = "org.springframework.kafka.test.condition.EmbeddedKafkaCondition";

    private SpringKafka() {}

    /** Returns true from Spring Kafka 3.1 on. Before that, {@code EmbeddedKafkaBroker} was a class. */
    private static boolean hasBrokerInterface() {
        return find(BROKER).filter(Class::isInterface).isPresent();
    }

    /** Returns an {@code EmbeddedKafkaBroker} for a running broker, if the project has this type. */
    static Optional<Object> adapt(AnnotatedBroker annotated) {
        if (hasBrokerInterface()) {
            return Optional.of(new SpringKafkaBroker(annotated));
        }
        try {
            return canStartKafka() ? Optional.of(instanceOfOldClass(annotated)) : Optional.empty();
        } catch (ReflectiveOperationException | LinkageError incompatible) {
            // The old class inspects Kafka's server when it loads. Tests that do not use it must still run.
            return Optional.empty();
        }
    }

    /** This instance is never started. Its methods for addresses, topics and consumers need only the ports. */
    private static Object instanceOfOldClass(AnnotatedBroker annotated) throws ReflectiveOperationException {
        Class<?> type = Class.forName(BROKER);
        Object broker = type.getConstructor(int.class, boolean.class, int.class, String[].class)
                .newInstance(annotated.count, false, annotated.partitions, annotated.topics.toArray(String[]::new));
        int[] ports = Arrays.stream(annotated.broker.bootstrapServers().split(","))
                .mapToInt(address -> Integer.parseInt(address.replaceFirst(".*:", ""))).toArray();
        type.getMethod("kafkaPorts", int[].class).invoke(broker, ports);
        // While this field is null, addTopics() takes the broker for stopped. The constructor would start ZooKeeper.
        Field zooKeeper = type.getDeclaredField("zookeeper");
        zooKeeper.setAccessible(true);
        zooKeeper.set(broker, new SpringObjenesis().newInstance(zooKeeper.getType()));
        return broker;
    }

    /** A project may have excluded Kafka's server from the dependencies of spring-kafka-test. */
    static boolean canStartKafka() {
        return find(ANNOTATION).isPresent() && find("kafka.server.KafkaConfig").isPresent();
    }

    /** Returns true if {@code addTopicsWithResults} also lists the topics that it fails to create. */
    static boolean listsTopicsBeforeCreating() {
        String version = find(BROKER).orElseThrow().getPackage().getImplementationVersion();
        return version == null || version.matches("(3|4\\.[01])\\..*");
    }

    /** Returns true if {@code @EmbeddedKafka} with these attributes would start Kafka in KRaft mode. */
    static boolean usesKraft(EmbeddedOttla annotation, Class<?> testClass) {
        if (!hasBrokerInterface()) {
            return false;
        }
        try {
            boolean isDefault = (Boolean) find(ANNOTATION).orElseThrow().getMethod("kraft").getDefaultValue();
            return annotation.kraft() || (isDefault && !setsKraft(testClass));
        } catch (NoSuchMethodException sinceVersion4) {
            return true;
        }
    }

    /**
     * In Spring Kafka 3.1, {@code kraft} is true by default. Reflection cannot tell our default from an explicit
     * {@code kraft = false}, but only the latter puts the attribute's name into the constant pool of the class file.
     */
    private static boolean setsKraft(Class<?> testClass) {
        Class<?> annotated =
                TestContextAnnotationUtils.findAnnotationDescriptor(testClass, EmbeddedOttla.class).getDeclaringClass();
        try (InputStream file = annotated.getResourceAsStream("/" + annotated.getName().replace('.', '/') + ".class")) {
            // A string constant has the tag 1 and two bytes for its length.
            return file != null && new String(file.readAllBytes(), ISO_8859_1).contains("\1\0\5kraft");
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** Makes {@code EmbeddedKafkaCondition.getBroker()} return a broker on this thread, until the result is run. */
    @SuppressWarnings("unchecked")
    static Runnable publish(Object broker) {
        try {
            Field field = Class.forName(CONDITION).getDeclaredField("BROKERS");
            field.setAccessible(true);
            ThreadLocal<Object> current = (ThreadLocal<Object>) field.get(null);
            Object ofOuterClass = current.get();
            current.set(broker);
            return () -> current.set(ofOuterClass);
        } catch (ReflectiveOperationException | LinkageError unknownVersion) {
            // The field is private. If a version changes it, tests that do not call getBroker() must still run.
            return () -> {};
        }
    }

    private static Optional<Class<?>> find(String name) {
        try {
            return Optional.of(Class.forName(name, false, SpringKafka.class.getClassLoader()));
        } catch (ClassNotFoundException | LinkageError absent) {
            return Optional.empty();
        }
    }
}
