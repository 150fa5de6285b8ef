package example;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import java.net.ServerSocket;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import net.bytebuddy.ByteBuddy;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.Node;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.support.GenericApplicationContext;
import org.springframework.core.annotation.MergedAnnotation;
import org.springframework.core.io.support.SpringFactoriesLoader;
import org.springframework.test.annotation.DirtiesContext.HierarchyMode;
import org.springframework.test.context.ContextCustomizerFactory;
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

    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            1 | port=9092                                                 | 0
            1 | controller.quorum.voters=1@localhost:9093                 | 0
            1 | broker.id=7                                               | 7
            1 | listeners=EXTERNAL://localhost:0,CONTROLLER://localhost:0 | 0
            3 | listeners=EXTERNAL://localhost:0,CONTROLLER://localhost:0 | 0 1 2
            3 | log.dirs=/nonexistent/kafka                               | 0 1 2
            3 | listeners=PLAINTEXT://localhost:0                         | 0 1 2
            """)
    void brokerIdsStartAtZeroWithAnyListeners(int count, String property, String ids) throws Exception {
        try (var context = contextWith(Map.of("count", count, "brokerProperties", property))) {
            assertThat(nodes(context.getBean(OttlaBroker.class))).map(Node::idString).containsExactly(ids.split(" "));
        }
    }

    @Test
    void eachBrokerGetsItsPort() throws Exception {
        int port = freePort();
        try (var context = contextWith(Map.of("count", 2, "ports", new int[] {0, port}))) {
            assertThat(nodes(context.getBean(OttlaBroker.class)).get(1).port()).isEqualTo(port);
        }
    }

    @ParameterizedTest
    @CsvSource(delimiter = '|', textBlock = """
            1 | false | SASL_PLAINTEXT://localhost:0,PLAINTEXT://localhost:%d
            3 | false | SASL_PLAINTEXT://localhost:0, PLAINTEXT://localhost:%d
            1 | true  | PLAINTEXT://localhost:0,SASL_PLAINTEXT://localhost:%d
            """)
    void theAddressIsThatOfPortsOrElseOfPlaintext(int count, boolean hasPort, String listeners) throws Exception {
        int port = freePort();
        String[] properties = {"listeners=" + listeners.formatted(port), "sasl.enabled.mechanisms=PLAIN",
                "listener.name.sasl_plaintext.plain.sasl.jaas.config="
                        + "org.apache.kafka.common.security.plain.PlainLoginModule required user_shop=\"secret\";"};
        int[] ports = {hasPort ? port : 0};
        try (var context = contextWith(Map.of("count", count, "ports", ports, "brokerProperties", properties))) {
            assertThat(context.getEnvironment().getProperty("spring.embedded.kafka.brokers").split(","))
                    .hasSize(count).anyMatch(address -> address.endsWith(":" + port));
        }
    }

    @Test
    void theAnnotationAndThePropertyExcludeEachOther() {
        assertThatThrownBy(new TestContextManager(WithTwoBrokers.class).getTestContext()::getApplicationContext)
                .hasStackTraceContaining("Use only one of them");
    }

    private static int freePort() throws Exception {
        try (var free = new ServerSocket(0)) {
            return free.getLocalPort();
        }
    }

    private static List<Node> nodes(OttlaBroker broker) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", broker.bootstrapServers()))) {
            return admin.describeCluster().nodes().get().stream().sorted(Comparator.comparing(Node::id)).toList();
        }
    }

    /** Starts the context of a generated test class, because the attributes in a source file must be constants. */
    static ConfigurableApplicationContext contextWith(Map<String, Object> attributes) {
        EmbeddedOttla annotation = MergedAnnotation.of(EmbeddedOttla.class, attributes).synthesize();
        Class<?> test = new ByteBuddy().subclass(Object.class).annotateType(annotation).make()
                .load(AnnotationTest.class.getClassLoader()).getLoaded();
        var context = new GenericApplicationContext();
        for (var factory : SpringFactoriesLoader.loadFactories(ContextCustomizerFactory.class, null)) {
            if (factory.getClass().getPackage() == EmbeddedOttla.class.getPackage()) {
                factory.createContextCustomizer(test, List.of()).customizeContext(context, null);
            }
        }
        context.refresh();
        return context;
    }

    @SpringBootTest(classes = Object.class, properties = "ottla.schema-registry=true")
    @EmbeddedOttla
    static class WithRegistry {}

    @SpringBootTest(classes = Object.class, properties = "ottla.enabled=true")
    @EmbeddedOttla
    static class WithTwoBrokers {}
}
