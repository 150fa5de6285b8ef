package ottla.junit;

import org.junit.jupiter.api.extension.ExtensionContext.Store.CloseableResource;

/**
 * The broker of a test class that has {@link EmbeddedOttla} and no application context. JUnit closes it after the
 * class, even if another extension skips the class. JUnit 5 looks for the first interface, and JUnit 6 for the second.
 */
final class ClassBroker implements CloseableResource, AutoCloseable {
    /** Null if Kafka runs instead. */
    final OttlaBroker ottla;
    /** An {@code EmbeddedKafkaBroker}, or null if the project's libraries do not allow one. */
    final Object springType;
    private final Runnable stop;
    private final Runnable unpublish;

    ClassBroker(OttlaBroker ottla, Object springType, Runnable stop) {
        this.ottla = ottla;
        this.springType = springType;
        this.stop = stop;
        unpublish = SpringKafka.publish(springType);
    }

    @Override
    public void close() {
        unpublish.run();
        stop.run();
    }
}
