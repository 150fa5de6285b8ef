package shop;

import static org.assertj.core.api.Assertions.assertThat;

import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.TestInstance;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.condition.EmbeddedKafkaCondition;
import org.springframework.kafka.test.context.EmbeddedKafka;

/** With this lifecycle, JUnit initializes all fields before it calls any {@code BeforeAllCallback}. */
@TestInstance(TestInstance.Lifecycle.PER_CLASS)
@EmbeddedKafka(topics = "orders")
class GetBrokerTest {
    private static final EmbeddedKafkaBroker OF_CLASS = EmbeddedKafkaCondition.getBroker();

    private final EmbeddedKafkaBroker ofInstance = EmbeddedKafkaCondition.getBroker();

    @BeforeAll
    static void theBrokerIsRunning(EmbeddedKafkaBroker kafka) {
        assertThat(kafka).isSameAs(EmbeddedKafkaCondition.getBroker());
        assertThat(kafka.getTopics()).containsExactly("orders");
    }

    @ParameterizedTest
    @ValueSource(ints = 1)
    void allWaysGiveTheSameBroker(int unused) {
        assertThat(EmbeddedKafkaCondition.getBroker()).isNotNull().isSameAs(OF_CLASS).isSameAs(ofInstance);
    }

    @Nested
    class Inner {
        @Test
        void sharesIt() {
            assertThat(EmbeddedKafkaCondition.getBroker()).isSameAs(OF_CLASS);
        }
    }
}
