package ottla.junit;

import static org.junit.platform.commons.support.AnnotationSupport.isAnnotated;
import static org.junit.platform.commons.support.HierarchyTraversalMode.TOP_DOWN;
import static org.junit.platform.commons.support.ReflectionSupport.findFields;
import static org.junit.platform.commons.support.ReflectionSupport.findMethods;

import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Executable;
import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.Optional;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.LifecycleMethodExecutionExceptionHandler;
import org.junit.jupiter.api.extension.TestExecutionExceptionHandler;
import org.junit.platform.commons.annotation.Testable;

/** On a platform without a binary, skips those tests with {@link EmbeddedOttla} for which Kafka is no substitute. */
final class SkippingExtension
        implements ExecutionCondition, TestExecutionExceptionHandler, LifecycleMethodExecutionExceptionHandler {
    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        return unmetNeed(context).map(Skip::reason).map(ConditionEvaluationResult::disabled)
                .orElse(ConditionEvaluationResult.enabled("The test can run on this platform"));
    }

    static Optional<String> unmetNeed(ExtensionContext context) {
        if (Program.isAvailable()) {
            return Optional.empty();
        }
        if (!SpringKafka.canStartKafka()) {
            return Optional.of(Skip.ANY_BROKER);
        }
        boolean needsOttla = context.getTestMethod().map(SkippingExtension::needsOttla)
                .orElseGet(() -> needsOttla(context.getRequiredTestClass()));
        return needsOttla ? Optional.of("an OttlaBroker or its controls") : Optional.empty();
    }

    /** A test may also look up the bean while it runs. */
    @Override
    public void handleTestExecutionException(ExtensionContext context, Throwable failure) throws Throwable {
        Optional<RuntimeException> skip = Skip.insteadOf(failure);
        throw skip.isPresent() ? skip.get() : failure;
    }

    @Override
    public void handleBeforeEachMethodExecutionException(ExtensionContext context, Throwable failure) throws Throwable {
        handleTestExecutionException(context, failure);
    }

    private static boolean needsOttla(Class<?> testClass) {
        return !findFields(testClass, field -> needsOttla(field, field.getType()), TOP_DOWN).isEmpty()
                || Arrays.stream(testClass.getDeclaredConstructors()).anyMatch(SkippingExtension::needsOttla)
                || !findMethods(testClass, method -> runsForAllTests(method) && needsOttla(method), TOP_DOWN).isEmpty();
    }

    /** Returns true for methods with {@code @BeforeEach}, {@code @Autowired} and the like. */
    private static boolean runsForAllTests(Method method) {
        return method.getAnnotations().length > 0 && !isAnnotated(method, Testable.class);
    }

    private static boolean needsOttla(Executable executable) {
        return Arrays.stream(executable.getParameters()).anyMatch(each -> needsOttla(each, each.getType()));
    }

    /** The pattern finds annotations such as {@code @Value("${ottla.controls-url}")}. */
    private static boolean needsOttla(AnnotatedElement variable, Class<?> type) {
        return OttlaControls.class.isAssignableFrom(type)
                || Arrays.toString(variable.getAnnotations()).matches(".*\\$\\{ottla\\.[a-z-]+-url}.*");
    }
}
