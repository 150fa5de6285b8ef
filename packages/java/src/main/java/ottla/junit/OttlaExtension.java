package ottla.junit;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/**
 * A JUnit 5 extension that passes a broker to each test, constructor and lifecycle method with a parameter of the type {@link OttlaBroker}.
 *
 * <p>Use {@code @ExtendWith(OttlaExtension.class)} for the default options, and {@code @RegisterExtension} for others. All tests with equal
 * options share one broker until the JVM ends. The rules that a test adds are removed after it.
 */
public final class OttlaExtension implements ParameterResolver, BeforeEachCallback, AfterEachCallback {
    /** The running brokers by their command line, and by whether they are reset. So other tests never lose their data to a reset. */
    private static final Map<List<?>, OttlaBroker> SHARED = new HashMap<>();

    private final OttlaOptions options;
    private final boolean resets;

    public OttlaExtension() {
        this(new OttlaOptions());
    }

    /** Uses a broker with these settings of Kafka's {@code server.properties}. */
    public OttlaExtension(Map<String, ?> settings) {
        this(new OttlaOptions().settings(settings));
    }

    public OttlaExtension(OttlaOptions options) {
        this(options, false);
    }

    private OttlaExtension(OttlaOptions options, boolean resets) {
        this.options = options;
        this.resets = resets;
    }

    /** Returns an extension that resets its broker before each test. Such tests must not run in parallel. */
    public OttlaExtension resetBeforeEach() {
        return new OttlaExtension(options, true);
    }

    /** Returns the broker. It is started at the first call, and again if a test has closed it. */
    public OttlaBroker broker() {
        synchronized (SHARED) {
            List<?> key = List.of(options.arguments(), resets);
            return SHARED.compute(key, (same, known) -> known == null || known.hasStopped() ? OttlaBroker.start(options) : known);
        }
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        if (resets) {
            broker().reset();
        }
        Rule.beginTest();
    }

    @Override
    public void afterEach(ExtensionContext context) {
        Rule.endTest();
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
