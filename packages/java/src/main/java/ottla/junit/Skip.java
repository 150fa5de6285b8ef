package ottla.junit;

import java.util.Objects;
import java.util.Optional;
import java.util.stream.Stream;

/** Skips the tests that need Ottla on a platform without a binary. This class loads without JUnit and Spring. */
final class Skip {
    static final String ANY_BROKER = "Ottla or the embedded Kafka of spring-kafka-test";
    private static final String ABORTED = "org.opentest4j.TestAbortedException";
    private static final String NO_BEAN = "org.springframework.beans.factory.NoSuchBeanDefinitionException";
    private static final String PREFIX = "This test needs ";

    private Skip() {}

    static String reason(String need) {
        return PREFIX + need + ", but the jar has no Ottla binary for " + Program.platform() + ". On Windows, run the "
                + "tests in WSL 2. Elsewhere, build Ottla from source, and set OTTLA_BINARY to the path of the binary.";
    }

    /** Returns the exception that makes JUnit skip a test, or a plain one if the project has no JUnit. */
    static RuntimeException exception(String need) {
        try {
            return (RuntimeException) Class.forName(ABORTED).getConstructor(String.class).newInstance(reason(need));
        } catch (ReflectiveOperationException absent) {
            return new IllegalStateException(reason(need));
        }
    }

    /** Returns the exception to throw instead of a failure, if the missing binary has caused that failure. */
    static Optional<RuntimeException> insteadOf(Throwable failure) {
        if (Program.isAvailable()) {
            return Optional.empty();
        }
        // Causes can form a cycle.
        return Stream.iterate(failure, Objects::nonNull, Throwable::getCause).limit(100)
                .flatMap(cause -> forCause(cause).stream())
                .findFirst();
    }

    private static Optional<RuntimeException> forCause(Throwable cause) {
        String type = cause.getClass().getName();
        String message = String.valueOf(cause.getMessage());
        if (type.equals(NO_BEAN) && message.matches("(?s).*'(ottla\\.junit\\.Ottla(Broker|Controls)|ottlaBroker)'.*")) {
            return Optional.of(exception("an OttlaBroker"));
        }
        boolean isSkip = type.equals(ABORTED) && message.startsWith(PREFIX);
        return isSkip ? Optional.of((RuntimeException) cause) : Optional.empty();
    }
}
