package ottla.junit;

import static org.springframework.core.env.StandardEnvironment.SYSTEM_PROPERTIES_PROPERTY_SOURCE_NAME;

import java.util.List;
import java.util.Optional;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.MapPropertySource;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;

/** Implements {@link EmbeddedOttla} for tests with an application context. Spring discovers this class automatically. */
final class EmbeddedOttlaCustomizerFactory implements ContextCustomizerFactory {
    @Override
    public ContextCustomizer createContextCustomizer(Class<?> testClass, List<ContextConfigurationAttributes> attributes) {
        EmbeddedOttla annotation = TestContextAnnotationUtils.findMergedAnnotation(testClass, EmbeddedOttla.class);
        return annotation == null ? null : new Customizer(Attributes.of(annotation, testClass));
    }

    /** Spring shares a context, and so its broker, between classes with equal customizers. */
    private record Customizer(Attributes attributes) implements ContextCustomizer {
        @Override
        public void customizeContext(ConfigurableApplicationContext context, MergedContextConfiguration configuration) {
            ConfigurableEnvironment environment = context.getEnvironment();
            if (OttlaInitializer.isEnabled(environment)) {
                throw new IllegalStateException("@EmbeddedOttla and ottla.enabled=true each start a broker. Use only one of them.");
            }
            if (!Program.isAvailable()) {
                startKafka(context, configuration);
                return;
            }
            OttlaOptions options = OttlaInitializer.options(environment);
            AnnotatedBroker annotated = new AnnotatedBroker(attributes, options, environment::resolvePlaceholders);
            OttlaInitializer.register(context, annotated.broker, annotated::close);
            SpringKafka.adapt(annotated)
                    .ifPresent(bean -> context.getBeanFactory().registerSingleton(AnnotatedBroker.BEAN_NAME, bean));
            // The system properties name the latest broker, which may be that of another context.
            environment.getPropertySources()
                    .addBefore(SYSTEM_PROPERTIES_PROPERTY_SOURCE_NAME, new MapPropertySource("embeddedOttla", annotated.addresses));
        }

        private void startKafka(ConfigurableApplicationContext context, MergedContextConfiguration configuration) {
            Optional<String> unmetNeed = SpringKafka.canStartKafka()
                    ? OttlaInitializer.propertyThatNeedsOttla(context.getEnvironment())
                    : Optional.of(Skip.ANY_BROKER);
            if (unmetNeed.isPresent()) {
                throw Skip.exception(unmetNeed.get());
            }
            KafkaFallback.start(attributes, context, configuration);
        }
    }
}
