package shop;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.assertj.core.api.Assertions.assertThat;

import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.condition.EmbeddedKafkaCondition;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.kafka.test.utils.KafkaTestUtils;

@SpringBootTest
@EmbeddedKafka(topics = "orders", partitions = 3)
class OrdersTest {
    @Autowired EmbeddedKafkaBroker kafka;
    @Autowired KafkaTemplate<String, String> template;
    @Autowired Shop shop;

    @Test
    void theListenerAndAConsumerGetAnOrder() throws Exception {
        template.send("orders", "tea").get();
        assertThat(shop.orders.poll(60, SECONDS)).isEqualTo("tea");
        assertThat(EmbeddedKafkaCondition.getBroker()).as("the broker of GetBrokerTest, which ran earlier").isNull();
        assertThat(template.partitionsFor("orders")).hasSize(3);
        try (var consumer = new KafkaConsumer<Integer, String>(KafkaTestUtils.consumerProps("check", "true", kafka))) {
            kafka.consumeFromAnEmbeddedTopic(consumer, "orders");
            assertThat(KafkaTestUtils.getSingleRecord(consumer, "orders").value()).isEqualTo("tea");
        }
    }
}
