package ottla.junit;

import static org.junit.platform.commons.support.AnnotationSupport.findAnnotation;
import static org.junit.platform.commons.support.AnnotationSupport.findRepeatableAnnotations;

import java.util.Arrays;
import java.util.Optional;
import java.util.function.UnaryOperator;
import java.util.stream.Stream;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.ExtensionContext.Store;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/** Implements {@link EmbeddedOttla} for tests without an application context. In other tests, it does nothing. */
final class EmbeddedOttlaExtension implements ExecutionCondition, ParameterResolver,
        BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback {
    private static final String SPRING_EXTENSION = "org.springframework.test.context.junit.jupiter.SpringExtension";

    /** Starts the broker as early as Spring does, since field initializers may call its {@code getBroker()}. */
    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        if (SkippingExtension.unmetNeed(context).isEmpty()) {
            broker(context);
        }
        return ConditionEvaluationResult.enabled("This condition skips nothing");
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        controlsUrl(context).ifPresent(url -> BrokerUser.begin(context.getRequiredTestClass(), null, url::equals));
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        controlsUrl(context).ifPresent(url -> {
            RunningTest.begin(context.getRequiredTestMethod());
            BrokerUser.begin(context.getRequiredTestClass(), context.getRequiredTestMethod(), url::equals);
        });
    }

    @Override
    public void afterEach(ExtensionContext context) {
        if (!usesSpring(context)) {
            RunningTest.end(context.getRequiredTestClass(), context.getRequiredTestMethod(), context.getExecutionException().orElse(null));
        }
    }

    @Override
    public void afterAll(ExtensionContext context) {
        BrokerUser.end(context.getRequiredTestClass(), null);
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        Class<?> type = parameter.getParameter().getType();
        return (type == OttlaBroker.class || type.getName().equals(SpringKafka.BROKER)) && !usesSpring(context);
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        ClassBroker broker = broker(context).orElseThrow();
        if (parameter.getParameter().getType() == OttlaBroker.class) {
            return Optional.ofNullable(broker.ottla).orElseThrow(() -> Skip.exception("an OttlaBroker"));
        }
        return Optional.ofNullable(broker.springType).orElseThrow(() -> new IllegalStateException(
                "Spring's EmbeddedKafkaBroker cannot be created. Use OttlaBroker and its bootstrapServers() instead."));
    }

    private static Optional<String> controlsUrl(ExtensionContext context) {
        return broker(context).map(broker -> broker.ottla).map(OttlaBroker::controlsUrl);
    }

    /** Returns the broker of the innermost class with the annotation, and starts it if necessary. */
    private static Optional<ClassBroker> broker(ExtensionContext context) {
        if (usesSpring(context)) {
            return Optional.empty();
        }
        ExtensionContext owner = classes(context).filter(outer -> annotation(outer).isPresent()).findFirst().orElseThrow();
        Store store = owner.getStore(Namespace.create(EmbeddedOttlaExtension.class, owner.getUniqueId()));
        if (store.get(ClassBroker.class) == null) {
            Attributes attributes = Attributes.of(annotation(owner).orElseThrow(), owner.getRequiredTestClass());
            store.put(ClassBroker.class, Program.isAvailable() ? start(attributes) : KafkaFallback.start(attributes));
        }
        return Optional.of(store.get(ClassBroker.class, ClassBroker.class));
    }

    private static ClassBroker start(Attributes attributes) {
        AnnotatedBroker annotated = new AnnotatedBroker(attributes, new OttlaOptions(), UnaryOperator.identity());
        return new ClassBroker(annotated.broker, SpringKafka.adapt(annotated).orElse(null), annotated::close);
    }

    private static Optional<EmbeddedOttla> annotation(ExtensionContext context) {
        return findAnnotation(context.getRequiredTestClass(), EmbeddedOttla.class);
    }

    private static boolean usesSpring(ExtensionContext context) {
        return classes(context)
                .flatMap(outer -> findRepeatableAnnotations(outer.getRequiredTestClass(), ExtendWith.class).stream())
                .flatMap(extensions -> Arrays.stream(extensions.value()))
                .anyMatch(extension -> extension.getName().equals(SPRING_EXTENSION));
    }

    /** Returns the contexts of the test's class and of those in which it is nested, the innermost first. */
    private static Stream<ExtensionContext> classes(ExtensionContext context) {
        // Methods, and the invocations of a parameterized class, have the same class as their parent.
        return Stream.iterate(context, outer -> outer.getTestClass().isPresent(), outer -> outer.getParent().orElseThrow())
                .filter(outer -> !outer.getTestClass().equals(outer.getParent().orElseThrow().getTestClass()));
    }
}
