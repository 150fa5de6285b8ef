package ottla.junit;

import java.util.HashMap;
import java.util.Map;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/**
 * A JUnit 5 extension that passes a broker to each test, constructor and lifecycle method with a parameter of the type {@link OttlaBroker}.
 *
 * <p>Use {@code @ExtendWith(OttlaExtension.class)} for the default settings, and {@code @RegisterExtension} for others. All tests with equal
 * settings share one broker until the JVM ends. A test that needs an empty broker calls {@link OttlaBroker#start()}.
 */
public final class OttlaExtension implements ParameterResolver {
    /** The running brokers by their settings. */
    private static final Map<Map<String, ?>, OttlaBroker> SHARED = new HashMap<>();

    private final Map<String, ?> settings;

    public OttlaExtension() {
        this(Map.of());
    }

    /** Uses a broker with these settings of Kafka's {@code server.properties}. */
    public OttlaExtension(Map<String, ?> settings) {
        this.settings = Map.copyOf(settings);
    }

    /** Returns the broker. It is started at the first call, and again if a test has closed it. */
    public OttlaBroker broker() {
        synchronized (SHARED) {
            return SHARED.compute(settings, (key, known) -> known != null && known.isRunning() ? known : OttlaBroker.start(key));
        }
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == OttlaBroker.class;
    }

    @Override
    public OttlaBroker resolveParameter(ParameterContext parameter, ExtensionContext context) {
        return broker();
    }
}
