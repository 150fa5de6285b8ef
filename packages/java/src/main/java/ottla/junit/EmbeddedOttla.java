package ottla.junit;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;

/**
 * Replaces Spring Kafka's {@code @EmbeddedKafka}, and has its attributes and defaults.
 *
 * <p>In a Spring test, the broker lives as long as the application context. {@link OttlaBroker} and Spring's
 * {@code EmbeddedKafkaBroker} are beans, and the properties of {@link OttlaInitializer} apply, except for {@code ottla.enabled}.
 * In other JUnit tests, the class has a broker of its own, and gets it as a parameter of either type or from
 * {@code EmbeddedKafkaCondition.getBroker()}.
 *
 * <p>On a platform without an Ottla binary, such as Windows, the annotation starts Spring's embedded Kafka instead.
 * Tests that need an {@link OttlaBroker} are skipped there.
 */
@Documented
@Inherited
@Target(ElementType.TYPE)
@Retention(RetentionPolicy.RUNTIME)
@ExtendWith({SkippingExtension.class, EmbeddedOttlaExtension.class})
public @interface EmbeddedOttla {
    /** The names of topics to create. They may have placeholders. */
    String[] topics() default {};

    /** The number of partitions of these topics, and the default for others. */
    int partitions() default 2;

    /** The number of brokers. Their ids start at 0. */
    int count() default 1;

    /** The same as {@link #count}. */
    int value() default 1;

    /** Settings as {@code KEY=VALUE}, which may have placeholders. As in Kafka, an unknown setting causes only a warning. */
    String[] brokerProperties() default {};

    /** A Spring resource with additional settings, such as {@code classpath:broker.properties}. */
    String brokerPropertiesLocation() default "";

    /** The property that gets the address, in addition to {@code spring.embedded.kafka.brokers}. */
    String bootstrapServersProperty() default "spring.kafka.bootstrap-servers";

    /**
     * The port of each broker, or 0 for a free port. Like Spring, Ottla ignores this attribute with Spring Kafka 4,
     * and in {@link #kraft} mode with Spring Kafka 3.
     */
    int[] ports() default {0};

    /**
     * Whether Spring Kafka 3 would use KRaft, and so ignore {@link #ports}. Ottla itself always uses KRaft. If this
     * attribute is not set, the default of the project's Spring Kafka applies, which is true only in version 3.1.
     */
    boolean kraft() default false;

    /** Applies only if Spring's embedded Kafka runs instead of Ottla. */
    boolean controlledShutdown() default false;

    /** Applies only if Spring's embedded Kafka runs instead of Ottla. */
    int adminTimeout() default 10;

    /** Applies only if Spring's embedded Kafka runs instead of Ottla. */
    int zookeeperPort() default 0;

    /** Applies only if Spring's embedded Kafka runs instead of Ottla. */
    int zkConnectionTimeout() default 18_000;

    /** Applies only if Spring's embedded Kafka runs instead of Ottla. */
    int zkSessionTimeout() default 18_000;
}
