package shop;

import static org.assertj.core.api.Assertions.assertThat;

import org.junit.jupiter.api.Test;
import org.springframework.boot.SpringBootVersion;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.test.EmbeddedKafkaBroker;
import org.springframework.kafka.test.context.EmbeddedKafka;
import org.springframework.test.context.ContextConfiguration;
import org.springframework.test.context.TestContextManager;

/** Loads the contexts of other classes, without Spring Boot. */
class ContextsTest {
    @Test
    void classesWithEqualAnnotationsShareABroker() {
        assertThat(address(First.class)).isEqualTo(address(Inheriting.class)).isNotEqualTo(address(WithPort.class));
        assertThat(address(Second.class)).isEqualTo(address(First.class));
    }

    @Test
    void portsApplyUnlessSpringWouldUseKraft() {
        String boot = SpringBootVersion.getVersion();
        boolean hasZooKeeper = !boot.startsWith("4.");
        boolean isKraftTheDefault = !hasZooKeeper || boot.startsWith("3.2.");
        assertThat(address(WithPort.class).endsWith(":9092")).isEqualTo(!isKraftTheDefault);
        assertThat(address(WithZooKeeper.class).endsWith(":9094")).isEqualTo(hasZooKeeper);
        assertThat(address(First.class).endsWith(":9095")).as("before KRaft existed").isEqualTo(boot.startsWith("2."));
    }

    @Test
    void aListenerFixesThePort() {
        assertThat(address(WithListener.class)).endsWith(":9093");
    }

    private static String address(Class<?> tests) {
        var context = new TestContextManager(tests).getTestContext().getApplicationContext();
        return context.getBean("embeddedKafka", EmbeddedKafkaBroker.class).getBrokersAsString();
    }

    @Configuration
    static class Empty {}

    @ContextConfiguration(classes = Empty.class)
    @EmbeddedKafka(topics = "shared", kraft = true, ports = 9095)
    static class First {}

    @ContextConfiguration(classes = Empty.class)
    @EmbeddedKafka(topics = "shared", kraft = true, ports = 9095)
    static class Second {}

    static class Inheriting extends First {}

    @ContextConfiguration(classes = Empty.class)
    @EmbeddedKafka(ports = 9092)
    static class WithPort {}

    @ContextConfiguration(classes = Empty.class)
    @EmbeddedKafka(ports = 9094, kraft = false)
    static class WithZooKeeper {}

    @ContextConfiguration(classes = Empty.class)
    @EmbeddedKafka(partitions = 1, brokerProperties = {"listeners=PLAINTEXT://localhost:9093", "port=9093"})
    static class WithListener {}
}
