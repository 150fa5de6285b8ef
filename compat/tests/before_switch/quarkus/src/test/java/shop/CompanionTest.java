package shop;

import static java.util.concurrent.TimeUnit.MINUTES;
import static org.awaitility.Awaitility.await;

import io.quarkus.test.common.QuarkusTestResource;
import io.quarkus.test.junit.QuarkusTest;
import io.quarkus.test.kafka.InjectKafkaCompanion;
import io.quarkus.test.kafka.KafkaCompanionResource;
import io.smallrye.reactive.messaging.kafka.companion.KafkaCompanion;
import jakarta.inject.Inject;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.junit.jupiter.api.Test;

@QuarkusTest
@QuarkusTestResource(KafkaCompanionResource.class)
class CompanionTest {
    @InjectKafkaCompanion KafkaCompanion companion;
    @Inject Shop shop;

    @Test
    void orderArrives() {
        companion.produceStrings().fromRecords(new ProducerRecord<>("orders", "coffee"));
        await().atMost(1, MINUTES).until(() -> shop.orders.contains("coffee"));
    }
}
