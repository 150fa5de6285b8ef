package ottla.junit;

import java.lang.reflect.Constructor;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.UnaryOperator;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.core.annotation.MergedAnnotation;
import org.springframework.core.env.MapPropertySource;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.util.StringUtils;

/** Starts Spring's own embedded Kafka for an {@link EmbeddedOttla}, on a platform without a binary. */
final class KafkaFallback {
    /** This class is not public, but unlike the public API it is the same in Spring Kafka 2, 3 and 4. */
    private static final String CUSTOMIZER = "org.springframework.kafka.test.context.EmbeddedKafkaContextCustomizer";
    private static final String AUTHORIZER = "authorizer.class.name";
    private static final String KRAFT_AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    private static final String ZOOKEEPER_AUTHORIZER = "kafka.security.authorizer.AclAuthorizer";
    private static final AtomicBoolean IS_ANNOUNCED = new AtomicBoolean();

    private KafkaFallback() {}

    /** Starts Kafka as a bean of this context. */
    static void start(Attributes attributes, ConfigurableApplicationContext context, MergedContextConfiguration test) {
        if (!IS_ANNOUNCED.getAndSet(true)) {
            Console.print("The jar has no binary for " + Program.platform()
                    + ", so @EmbeddedOttla starts Spring's embedded Kafka instead.");
        }
        try {
            Constructor<?> customizer = Class.forName(CUSTOMIZER).getDeclaredConstructor(EmbeddedKafka.class);
            customizer.setAccessible(true);
            EmbeddedKafka original = original(attributes, context.getEnvironment()::resolvePlaceholders);
            ((ContextCustomizer) customizer.newInstance(original)).customizeContext(context, test);
        } catch (ReflectiveOperationException error) {
            throw new IllegalStateException("@EmbeddedOttla cannot start Kafka with this spring-kafka-test", error);
        }
        // Spring Kafka 2 sets only one of these two system properties.
        String property = attributes.annotation().bootstrapServersProperty();
        String address = System.getProperty(property.isBlank() ? AnnotatedBroker.BROKERS_PROPERTY : property);
        System.setProperty(AnnotatedBroker.BROKERS_PROPERTY, address);
        context.getEnvironment().getPropertySources()
                .addFirst(new MapPropertySource("embeddedOttla", Map.of("ottla.bootstrap-servers", address)));
    }

    /** Starts Kafka for a test class that has no context. */
    static ClassBroker start(Attributes attributes) {
        GenericApplicationContext context = new GenericApplicationContext();
        start(attributes, context, null);
        context.refresh();
        return new ClassBroker(null, context.getBean(AnnotatedBroker.BEAN_NAME), context::close);
    }

    /** Attributes that the project's version lacks are ignored. */
    private static EmbeddedKafka original(Attributes attributes, UnaryOperator<String> placeholders) {
        Map<String, Object> values = new HashMap<>(AnnotationUtils.getAnnotationAttributes(attributes.annotation()));
        values.putAll(Map.of("count", attributes.count(), "value", attributes.count(), "kraft", attributes.isKraft()));
        Map<String, String> settings = AnnotatedBroker.settings(attributes.annotation(), placeholders);
        if (!attributes.isKraft() && settings.getOrDefault(AUTHORIZER, "").strip().equals(KRAFT_AUTHORIZER)) {
            // Ottla requires KRaft's authorizer, with which a broker on ZooKeeper waits forever. The last value counts.
            values.put("brokerProperties", StringUtils.addStringToArray(
                    attributes.annotation().brokerProperties(), AUTHORIZER + "=" + ZOOKEEPER_AUTHORIZER));
        }
        return MergedAnnotation.of(EmbeddedKafka.class, values).synthesize();
    }
}
