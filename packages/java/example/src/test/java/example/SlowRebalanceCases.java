package example;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import ottla.junit.EmbeddedOttla;
import ottla.junit.OttlaBroker;
import ottla.junit.OttlaExtension;
import ottla.junit.OttlaOptions;

/** These tests pass slowly, so they run only on request. compat/tests/test_packages.py reads what they print. */
class SlowRebalanceCases {
    static class WithExtension {
        @RegisterExtension
        static OttlaExtension kafka = new OttlaExtension(new OttlaOptions().topics("orders")
                .settings(Map.of("broker.heartbeat.interval.ms", 5000)));

        @Test
        void waits(OttlaBroker broker) {
            waitForAMember(broker, "extension");
        }

        @Test
        void doesNotWait(OttlaBroker broker) {}

        @Test
        void waitsOnItsOwnBroker() {
            try (var own = OttlaBroker.start(new OttlaOptions().topics("orders"))) {
                waitForAMember(own, "own");
            }
        }
    }

    @EmbeddedOttla(topics = "orders")
    static class WithAnnotation {
        @BeforeAll
        static void waits(OttlaBroker broker) {
            waitForAMember(broker, "before-all");
        }

        @Test
        void doesNotWait() {}
    }

    @SpringBootTest(classes = SlowBean.class, properties = {"ottla.enabled=true", "ottla.topics=orders"})
    static class WithSpring {
        @Test
        void waits(@Autowired OttlaBroker broker) {
            waitForAMember(broker, "spring");
        }
    }

    /** As with Micronaut, no extension knows about this test, and the broker is never closed. */
    static class Unattended {
        @Test
        void waits() {
            waitForAMember(OttlaBroker.start(new OttlaOptions().topics("orders")), "unattended");
        }
    }

    static class SlowBean {
        SlowBean(OttlaBroker broker) {
            waitForAMember(broker, "startup");
        }
    }

    /** The first consumer stops polling, so it never joins the rebalance that the second one starts. */
    private static void waitForAMember(OttlaBroker broker, String group) {
        try (var second = consumer(broker, group); var first = consumer(broker, group)) {
            while (first.assignment().isEmpty()) {
                first.poll(Duration.ofMillis(20));
            }
            while (!broker.warnings().contains("group=" + group)) {
                second.poll(Duration.ofMillis(20));
            }
        }
    }

    private static KafkaConsumer<String, String> consumer(OttlaBroker broker, String group) {
        Map<String, Object> settings =
                Map.of("bootstrap.servers", broker.bootstrapServers(), "group.id", group, "group.protocol", "classic");
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("orders"));
        return consumer;
    }
}
