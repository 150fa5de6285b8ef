package example;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.ApplicationContext;
import org.springframework.test.annotation.DirtiesContext.HierarchyMode;
import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestContextManager;
import ottla.junit.EmbeddedOttla;
import ottla.junit.OttlaBroker;

/** Uses the annotation in a project without spring-kafka-test. compat/clients/embedded-kafka compares it with Spring's. */
@EmbeddedOttla(topics = "orders", partitions = 3)
class AnnotationTest {
    @Test
    void aClassWithoutAContextHasABroker(OttlaBroker broker) {
        assertThat(broker.topic("orders").objects("partitions")).hasSize(3);
    }

    @Test
    void aContextHasABrokerUntilItIsDirty(OttlaBroker ofThisClass) {
        TestContext test = new TestContextManager(WithRegistry.class).getTestContext();
        ApplicationContext context = test.getApplicationContext();
        OttlaBroker broker = context.getBean(OttlaBroker.class);
        // Another broker may have started since.
        System.setProperty("spring.kafka.bootstrap-servers", ofThisClass.bootstrapServers());
        assertThat(context.getEnvironment().getProperty("spring.kafka.bootstrap-servers")).isEqualTo(broker.bootstrapServers());
        assertThat(context.getEnvironment().getProperty("spring.kafka.properties.schema.registry.url")).isEqualTo(broker.schemaRegistryUrl());
        test.markApplicationContextDirty(HierarchyMode.EXHAUSTIVE);
        assertThat(BrokerTest.listens(broker)).isFalse();
    }

    @Test
    void theListenersOfSpringsKraftModeAreKnown() {
        TestContext test = new TestContextManager(WithKraftListeners.class).getTestContext();
        assertThat(BrokerTest.listens(test.getApplicationContext().getBean(OttlaBroker.class))).isTrue();
        test.markApplicationContextDirty(HierarchyMode.EXHAUSTIVE);
    }

    @Test
    void whatCannotWorkIsRefused() {
        assertThatThrownBy(new TestContextManager(WithPorts.class).getTestContext()::getApplicationContext)
                .hasStackTraceContaining("a fixed port only for a single broker");
        assertThatThrownBy(new TestContextManager(WithTwoBrokers.class).getTestContext()::getApplicationContext)
                .hasStackTraceContaining("Use only one of them");
    }

    @SpringBootTest(classes = Object.class, properties = "ottla.schema-registry=true")
    @EmbeddedOttla
    static class WithRegistry {}

    @SpringBootTest(classes = Object.class)
    @EmbeddedOttla(brokerProperties = "listeners=EXTERNAL://localhost:0,CONTROLLER://localhost:0")
    static class WithKraftListeners {}

    @SpringBootTest(classes = Object.class)
    @EmbeddedOttla(count = 2, ports = {9092, 9093})
    static class WithPorts {}

    @SpringBootTest(classes = Object.class, properties = "ottla.enabled=true")
    @EmbeddedOttla
    static class WithTwoBrokers {}
}
