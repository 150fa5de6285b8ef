package ottla.junit;

import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/**
 * A JUnit extension that passes a broker to each test, constructor and lifecycle method with a parameter of the
 * type {@link OttlaBroker}.
 *
 * <p>Use {@code @ExtendWith(OttlaExtension.class)} for the default options, and {@code @RegisterExtension} for others. All tests with equal
 * options share one broker until the JVM exits. The rules that a test adds are removed after it. A failure
 * gets the broker's warnings and events, and the errors of its clients, as a suppressed exception.
 * On a platform without a binary, the tests are skipped.
 */
public final class OttlaExtension implements ExecutionCondition, ParameterResolver,
        BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback {
    /** The running brokers by their command line, and by their cleanup, so that it never takes the data of other tests. */
    private static final Map<List<?>, OttlaBroker> SHARED = new ConcurrentHashMap<>();
    /** A test that clears or resets a shared broker holds its turn while it runs. */
    private static final Map<List<?>, Semaphore> TURNS = new ConcurrentHashMap<>();

    private enum Cleanup { NONE, CLEAR, RESET }

    private final OttlaOptions options;
    private final Cleanup cleanup;

    public OttlaExtension() {
        this(new OttlaOptions());
    }

    /** Uses a broker with these settings of Kafka's {@code server.properties}. */
    public OttlaExtension(Map<String, ?> settings) {
        this(new OttlaOptions().settings(settings));
    }

    public OttlaExtension(OttlaOptions options) {
        this(options, Cleanup.NONE);
    }

    private OttlaExtension(OttlaOptions options, Cleanup cleanup) {
        this.options = options;
        this.cleanup = cleanup;
    }

    /** Returns an extension that gives each test empty topics. Clients keep working. Parallel tests take turns. */
    public OttlaExtension clearBeforeEach() {
        return new OttlaExtension(options, Cleanup.CLEAR);
    }

    /** Returns an extension that resets its broker before each test. Parallel tests take turns. */
    public OttlaExtension resetBeforeEach() {
        return new OttlaExtension(options, Cleanup.RESET);
    }

    /** Returns the broker. It is started at the first call, and again if a test has closed it. */
    public OttlaBroker broker() {
        synchronized (SHARED) {
            return SHARED.compute(key(), (same, known) -> known == null || known.hasStopped() ? OttlaBroker.start(options) : known);
        }
    }

    private List<?> key() {
        return List.of(options.arguments(), cleanup);
    }

    private boolean uses(String controlsUrl) {
        OttlaBroker broker = SHARED.get(key());
        return broker != null && broker.controlsUrl().equals(controlsUrl);
    }

    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        return Program.isAvailable()
                ? ConditionEvaluationResult.enabled("Ottla is available")
                : ConditionEvaluationResult.disabled(Skip.reason("OttlaExtension"));
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        // With a cleanup, a class has no records between its tests.
        BrokerUser.begin(context.getRequiredTestClass(), null, url -> cleanup == Cleanup.NONE && uses(url));
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        RunningTest test = RunningTest.begin(context.getRequiredTestMethod());
        if (cleanup != Cleanup.NONE) {
            test.awaitTurn(TURNS.computeIfAbsent(key(), same -> new Semaphore(1, true)));
        }
        BrokerUser.begin(context.getRequiredTestClass(), context.getRequiredTestMethod(), this::uses);
        if (cleanup == Cleanup.CLEAR) {
            test.clearBeforeAndAfter(broker());
        } else if (cleanup == Cleanup.RESET) {
            broker().reset();
        }
    }

    @Override
    public void afterEach(ExtensionContext context) {
        RunningTest.end(context.getRequiredTestClass(), context.getRequiredTestMethod(), context.getExecutionException().orElse(null));
    }

    @Override
    public void afterAll(ExtensionContext context) {
        BrokerUser.end(context.getRequiredTestClass(), null);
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
