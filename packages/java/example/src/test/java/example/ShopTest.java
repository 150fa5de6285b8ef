package example;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.kafka.core.KafkaTemplate;
import ottla.junit.OttlaBroker;

@SpringBootTest(properties = {"ottla.enabled=true", "ottla.broker.num.partitions=3"})
class ShopTest {
    @Autowired KafkaTemplate<String, String> kafka;
    @Autowired Shop shop;

    @Test
    void theListenerReceivesAnOrder() throws Exception {
        kafka.send("orders", "one").get(60, SECONDS);
        assertEquals("one", shop.orders.poll(60, SECONDS));
    }

    @Test
    void propertiesBecomeSettingsOfTheBroker() {
        assertEquals(3, kafka.partitionsFor("other").size());
    }

    @Test
    void theBrokerStopsWithTheApplication() {
        OttlaBroker broker;
        try (var application = SpringApplication.run(Object.class, "--ottla.enabled=true")) {
            broker = application.getBean(OttlaBroker.class);
            assertTrue(BrokerTest.listens(broker));
        }
        assertFalse(BrokerTest.listens(broker));
    }

    @Test
    void noBrokerStartsWithoutTheProperty() {
        try (var application = SpringApplication.run(Object.class)) {
            assertEquals("production.invalid:9092", application.getEnvironment().getProperty("spring.kafka.bootstrap-servers"));
        }
    }
}
