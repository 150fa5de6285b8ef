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
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.ExtensionContext.Store;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;

/** Implements {@link EmbeddedOttla} for tests without an application context. In other tests, it does nothing. */
final class EmbeddedOttlaExtension implements ParameterResolver, BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback {
    private static final String SPRING_EXTENSION = "org.springframework.test.context.junit.jupiter.SpringExtension";

    @Override
    public void beforeAll(ExtensionContext context) {
        broker(context).ifPresent(annotated -> BrokerUser.begin(context.getRequiredTestClass(), null, annotated.broker.controlsUrl()::equals));
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        broker(context).ifPresent(annotated -> {
            RunningTest.begin(context.getRequiredTestMethod());
            BrokerUser.begin(context.getRequiredTestClass(), context.getRequiredTestMethod(), annotated.broker.controlsUrl()::equals);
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
        Optional.ofNullable(store(context).remove(AnnotatedBroker.class, AnnotatedBroker.class)).ifPresent(AnnotatedBroker::close);
    }

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        Class<?> type = parameter.getParameter().getType();
        return (type == OttlaBroker.class || type.getName().equals(AnnotatedBroker.SPRING_TYPE)) && !usesSpring(context);
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        AnnotatedBroker annotated = broker(context).orElseThrow();
        if (parameter.getParameter().getType() == OttlaBroker.class) {
            return annotated.broker;
        }
        return annotated.asSpringType().orElseThrow(() -> new IllegalStateException(
                "EmbeddedKafkaBroker needs spring-kafka-test 3.1 or later. Use OttlaBroker and its bootstrapServers() instead."));
    }

    /** Returns the broker of the innermost class with the annotation, and starts it if necessary. */
    private static Optional<AnnotatedBroker> broker(ExtensionContext context) {
        if (usesSpring(context)) {
            return Optional.empty();
        }
        ExtensionContext owner = classes(context).filter(outer -> annotation(outer).isPresent()).findFirst().orElseThrow();
        return Optional.of(store(owner).getOrComputeIfAbsent(AnnotatedBroker.class,
                same -> new AnnotatedBroker(annotation(owner).orElseThrow(), new OttlaOptions(), UnaryOperator.identity()), AnnotatedBroker.class));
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
        return Stream.iterate(context, outer -> outer.getTestClass().isPresent(), outer -> outer.getParent().orElseThrow())
                .filter(outer -> outer.getTestMethod().isEmpty());
    }

    private static Store store(ExtensionContext context) {
        return context.getStore(Namespace.create(EmbeddedOttlaExtension.class, context.getUniqueId()));
    }
}
