package shop;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.TopicExistsException;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringBootVersion;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.kafka.test.utils.KafkaTestUtils;
import org.springframework.test.annotation.DirtiesContext;

@SpringBootTest(properties = "spring.kafka.bootstrap-servers=${spring.embedded.kafka.brokers}")
@EmbeddedKafka(topics = {"orders", "${shop.prices-topic}"}, bootstrapServersProperty = "shop.brokers", controlledShutdown = true,
        brokerProperties = {"auto.create.topics.enable=${shop.auto-create:false}", "log.dir=target/kafka", "unknown.key=1"},
        brokerPropertiesLocation = "classpath:broker.properties")
@DirtiesContext
class AttributesTest {
    @Autowired EmbeddedKafkaBroker kafka;
    @Autowired KafkaTemplate<String, String> template;

    @Test
    void theAttributesReachTheBroker(@Value("${shop.brokers}") String brokers) throws Exception {
        assertThat(brokers).isEqualTo(kafka.getBrokersAsString());
        assertThat(template.partitionsFor("prices")).hasSize(2).hasSize(kafka.getPartitionsPerTopic());
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", brokers))) {
            var broker = new ConfigResource(ConfigResource.Type.BROKER, "0");
            Config config = admin.describeConfigs(List.of(broker)).all().get().get(broker);
            assertThat(config.get("auto.create.topics.enable").value()).isEqualTo("false");
            assertThat(config.get("log.retention.hours").value()).isEqualTo("5");
            assertThat(config.get("num.partitions").value()).isEqualTo("2");
        }
    }

    @Test
    void topicsAreAdded() {
        kafka.addTopics("stock");
        kafka.addTopics(new NewTopic("returns", 5, (short) 1));
        assertThat(template.partitionsFor("stock")).hasSize(2);
        assertThat(template.partitionsFor("returns")).hasSize(5);
        assertThat(kafka.getTopics()).contains("orders", "prices", "stock", "returns");
        var results = kafka.addTopicsWithResults("stock", "gifts");
        assertThat(results).containsEntry("gifts", null);
        assertThat(results.get("stock")).hasCauseInstanceOf(TopicExistsException.class);
        assertThatThrownBy(() -> kafka.addTopics("stock")).hasRootCauseInstanceOf(TopicExistsException.class);
        assertThatIllegalArgumentException().isThrownBy(() -> kafka.addTopics(new NewTopic("stock", 1, (short) 1)))
                .withMessageStartingWith("topic already exists");
        assertThatThrownBy(() -> kafka.addTopics("not valid")).isInstanceOf(KafkaException.class);
        assertThat(kafka.getTopics()).doesNotContain("not valid");
    }

    @Test
    void aTopicThatAnotherClientHasCreatedIsListedAsInSpring() throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", kafka.getBrokersAsString()))) {
            admin.createTopics(List.of(new NewTopic("refunds", 1, (short) 1))).all().get();
        }
        assertThatThrownBy(() -> kafka.addTopics("refunds")).hasRootCauseInstanceOf(TopicExistsException.class);
        assertThat(kafka.getTopics()).doesNotContain("refunds");
        assertThat(kafka.addTopicsWithResults("refunds").get("refunds")).hasCauseInstanceOf(TopicExistsException.class);
        assertThat(kafka.getTopics().contains("refunds")).isEqualTo(!SpringBootVersion.getVersion().startsWith("4."));
    }

    @Nested
    class Consumers {
        @Test
        void beginAtTheEndOnRequest() throws Exception {
            template.send("prices", "old").get();
            try (var consumer = new KafkaConsumer<Integer, String>(KafkaTestUtils.consumerProps("check", "false", kafka))) {
                assertThatThrownBy(() -> kafka.consumeFromAnEmbeddedTopic(consumer, "missing")).isInstanceOf(IllegalStateException.class);
                kafka.consumeFromAllEmbeddedTopics(consumer, true);
                if (SpringBootVersion.getVersion().startsWith("2.")) {
                    // In this version, Spring's own code leaves the seek to the next poll.
                    consumer.assignment().forEach(consumer::position);
                }
                template.send("prices", "new").get();
                assertThat(KafkaTestUtils.getSingleRecord(consumer, "prices").value()).isEqualTo("new");
            }
        }
    }
}
