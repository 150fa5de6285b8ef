package shop;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatIllegalArgumentException;

import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Node;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.kafka.test.utils.KafkaTestUtils;

@EmbeddedKafka(count = 3, topics = "orders")
class WithoutContextTest {
    private static String address;

    @BeforeAll
    static void addTopic(EmbeddedKafkaBroker kafka) {
        address = kafka.getBrokersAsString();
        kafka.addTopics(new NewTopic("single", 1, (short) 1));
    }

    @Test
    void theClassHasACluster(EmbeddedKafkaBroker kafka) throws Exception {
        assertThat(address.split(",")).hasSize(3);
        assertThat(ports(System.getProperty("spring.embedded.kafka.brokers"))).isEqualTo(ports(address));
        assertThat(ports(System.getProperty("spring.kafka.bootstrap-servers"))).isEqualTo(ports(address));
        try (var producer = new KafkaProducer<Integer, String>(KafkaTestUtils.producerProps(kafka))) {
            assertThat(producer.partitionsFor("orders")).hasSize(2).allMatch(partition -> partition.replicas().length == 3);
            assertThat(producer.partitionsFor("orders").get(0).replicas()).extracting(Node::id).containsOnly(0, 1, 2);
            assertThat(producer.send(new ProducerRecord<>("single", "one")).get().offset()).isZero();
        }
    }

    @Test
    void aTopicCannotHaveMoreReplicasThanThereAreBrokers(EmbeddedKafkaBroker kafka) {
        assertThatIllegalArgumentException().isThrownBy(() -> kafka.addTopics(new NewTopic("large", 1, (short) 4)))
                .withMessageContaining("replication factor");
    }

    /** Before Spring Kafka 3.1, getBrokersAsString() always says 127.0.0.1, even for localhost. */
    private static String ports(String addresses) {
        return addresses.replaceAll("[^,]*:", "");
    }

    @Nested
    class Inner {
        @Test
        void sharesIt() {
            assertThat(ports(System.getProperty("spring.embedded.kafka.brokers"))).isEqualTo(ports(address));
        }
    }
}
