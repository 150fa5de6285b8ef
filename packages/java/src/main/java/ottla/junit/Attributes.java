package ottla.junit;

import java.util.Arrays;
import java.util.List;

/** The attributes of an {@link EmbeddedOttla}, interpreted as the project's version of Spring Kafka would. */
record Attributes(EmbeddedOttla annotation, boolean isKraft) {
    private static final int MAX_PORT = 65535;

    static Attributes of(EmbeddedOttla annotation, Class<?> testClass) {
        return new Attributes(annotation, SpringKafka.usesKraft(annotation, testClass));
    }

    int count() {
        int count = annotation.count() != 1 ? annotation.count() : annotation.value();
        require(annotation.value() == 1 || annotation.value() == count, "`value` is an alias of `count`. Set only one");
        require(count > 0, "`count` must be at least 1, but is " + count);
        return count;
    }

    int partitions() {
        require(annotation.partitions() > 0, "`partitions` must be at least 1, but is " + annotation.partitions());
        return annotation.partitions();
    }

    /** Returns the port of each broker, or nothing if all take free ports. */
    List<Integer> ports() {
        List<Integer> ports = Arrays.stream(annotation.ports()).boxed().toList();
        require(ports.equals(List.of(0)) || ports.size() == count(),
                "`ports` needs one port for each broker, but is " + ports + " while `count` is " + count());
        List<Integer> fixed = ports.stream().filter(port -> port != 0).toList();
        // Spring cannot give fixed ports to KRaft brokers, so tests that work there may all name the same port.
        if (isKraft || fixed.isEmpty()) {
            return List.of();
        }
        require(fixed.stream().filter(port -> port > 0 && port <= MAX_PORT).distinct().count() == fixed.size(),
                "`ports` must be different numbers up to " + MAX_PORT + ", or 0 for a free port, but is " + ports);
        return ports;
    }

    static void require(boolean condition, String problem) {
        if (!condition) {
            throw new IllegalArgumentException("Invalid @EmbeddedOttla: " + problem + ".");
        }
    }
}
