package example;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.TestInfo;
import org.junit.jupiter.api.extension.RegisterExtension;
import ottla.junit.Fault;
import ottla.junit.OttlaExtension;
import ottla.junit.OttlaOptions;

/** Shares a producer between tests that each begin with empty topics. */
class ClearTest {
    @RegisterExtension static OttlaExtension kafka = new OttlaExtension(new OttlaOptions().topics("orders")).clearBeforeEach();

    static Map<String, Object> settings = Map.of("bootstrap.servers", kafka.broker().bootstrapServers());
    @AutoClose static KafkaProducer<String, String> producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());

    @RepeatedTest(2)
    void eachTestSeesOnlyItsOwnRecords(TestInfo test) throws Exception {
        producer.send(new ProducerRecord<>("orders", test.getDisplayName())).get();
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(new TopicPartition("orders", 0)));
            consumer.seekToBeginning(consumer.assignment());
            assertEquals(test.getDisplayName(), consumer.poll(Duration.ofSeconds(30)).iterator().next().value());
        }
        var rule = kafka.broker().inject(Fault.hold().api("Produce"));
        producer.send(new ProducerRecord<>("orders", "held"));
        rule.await();
    }
}
