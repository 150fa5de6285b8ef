package example;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Order;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;
import org.junit.jupiter.api.parallel.ResourceLock;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;
import org.junit.platform.launcher.listeners.SummaryGeneratingListener;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import ottla.junit.OttlaBroker;
import ottla.junit.OttlaControls;
import ottla.junit.OttlaExtension;

/** Runs its nested classes with JUnit's parallel execution. Maven does not run them by itself. */
@Timeout(120)
class ParallelTest {
    private static final CyclicBarrier BOTH = new CyclicBarrier(2);

    @ParameterizedTest
    @ValueSource(classes = {ClearedBeforeEach.class, ResetBeforeEach.class, ClearedBySpring.class})
    void methodsThatBeginWithEmptyTopicsTakeTurns(Class<?> tests) {
        assertThat(failuresOf(tests)).isEmpty();
    }

    @Test
    void classesThatBeginWithEmptyTopicsTakeTurns() {
        assertThat(failuresOf(ClearedBeforeEach.class, AlsoClearedBeforeEach.class)).isEmpty();
    }

    @ParameterizedTest
    @ValueSource(classes = {ClearsBesideAMethod.class, ClearsBesideAMethodInSpring.class})
    void aClearIsRefusedWhileAnotherMethodRuns(Class<?> tests) {
        assertThat(failuresOf(tests)).singleElement().asString().contains("clear", "keepsItsRecord", "clearBeforeEach");
    }

    @Test
    void aResetIsRefusedWhileAnotherClassRuns() {
        assertThat(failuresOf(Resets.class, PreparesARecord.class)).singleElement().asString().contains("reset", "PreparesARecord");
    }

    @Test
    void classesThatJUnitKeepsApartMayClearAnywhere() {
        assertThat(failuresOf(Locked.class, AlsoLocked.class)).isEmpty();
    }

    @Test
    void classesThatClearTwoBrokersInOppositeOrderDoNotDeadlock() {
        assertThat(failuresOf(OneThenTwo.class, TwoThenOne.class)).isNotEmpty().allMatch(text -> text.contains("@ResourceLock"));
    }

    private static List<String> failuresOf(Class<?>... classes) {
        var listener = new SummaryGeneratingListener();
        var request = LauncherDiscoveryRequestBuilder.request().selectors(Stream.of(classes).map(DiscoverySelectors::selectClass).toList());
        Map.of("enabled", "true", "mode.default", "concurrent", "config.strategy", "fixed", "config.fixed.parallelism", "4")
                .forEach((key, value) -> request.configurationParameter("junit.jupiter.execution.parallel." + key, value));
        LauncherFactory.create().execute(request.build(), listener);
        assertThat(listener.getSummary().getTestsStartedCount()).isGreaterThan(1);
        return listener.getSummary().getFailures().stream().map(failure -> failure.getException().toString()).toList();
    }

    abstract static class WithBroker {
        OttlaBroker broker;

        @BeforeEach
        void takeBroker(@Autowired OttlaBroker broker) {
            this.broker = broker;
        }
    }

    abstract static class KeepingRecords extends WithBroker {
        private static final AtomicInteger RUNNING = new AtomicInteger();

        @RepeatedTest(6)
        void keepsItsRecord() throws Exception {
            assertEquals(1, RUNNING.incrementAndGet());
            assertHasItsRecord(broker, write(broker));
        }

        @AfterEach
        void end() {
            RUNNING.set(0);
        }
    }

    static class ClearedBeforeEach extends KeepingRecords {
        @RegisterExtension static OttlaExtension kafka = new OttlaExtension().clearBeforeEach();
    }

    static class AlsoClearedBeforeEach extends KeepingRecords {
        @RegisterExtension static OttlaExtension kafka = new OttlaExtension().clearBeforeEach();

        @Test
        void mayClearOnceMore() {
            broker.clear();
        }
    }

    static class ResetBeforeEach extends KeepingRecords {
        @RegisterExtension static OttlaExtension kafka = new OttlaExtension().resetBeforeEach();
    }

    @SpringBootTest(classes = Object.class, properties = {"ottla.enabled=true", "ottla.clear-before-each=true"})
    static class ClearedBySpring extends KeepingRecords {}

    abstract static class ClearingBesideAMethod extends WithBroker {
        @Test
        void clears() throws Exception {
            besideTheOther(broker, OttlaControls::clear);
        }

        @Test
        void keepsItsRecord() throws Exception {
            assertKeepsItsRecord(broker);
        }
    }

    @ExtendWith(OttlaExtension.class)
    static class ClearsBesideAMethod extends ClearingBesideAMethod {}

    @SpringBootTest(classes = Object.class, properties = "ottla.enabled=true")
    static class ClearsBesideAMethodInSpring extends ClearingBesideAMethod {}

    @ExtendWith(OttlaExtension.class)
    static class Resets {
        @Test
        void resets(OttlaBroker broker) throws Exception {
            besideTheOther(broker, OttlaControls::reset);
        }
    }

    @ExtendWith(OttlaExtension.class)
    static class PreparesARecord {
        @BeforeAll
        static void prepare(OttlaBroker broker) throws Exception {
            assertKeepsItsRecord(broker);
        }

        @Test
        void passes() {}
    }

    @ExtendWith(OttlaExtension.class)
    @ResourceLock("kafka")
    @Execution(ExecutionMode.SAME_THREAD)
    static class Locked {
        @BeforeAll
        @AfterAll
        static void clear(OttlaBroker broker) {
            broker.clear();
        }

        @Nested
        class Inner {
            @Test
            void clearsOnTwoThreads(OttlaBroker broker) throws Exception {
                broker.clear();
                ExecutorService other = Executors.newSingleThreadExecutor();
                other.submit(broker::clear).get();
                other.shutdown();
            }
        }
    }

    static class AlsoLocked extends Locked {}

    abstract static class WithTwoBrokers {
        static final OttlaExtension ONE = new OttlaExtension().clearBeforeEach();
        static final OttlaExtension TWO = new OttlaExtension(Map.of("num.partitions", 2)).clearBeforeEach();

        @RegisterExtension @Order(2) BeforeEachCallback meet = context -> BOTH.await(60, SECONDS);

        @Test
        void passes() {}
    }

    static class OneThenTwo extends WithTwoBrokers {
        @RegisterExtension @Order(1) OttlaExtension first = ONE;
        @RegisterExtension @Order(3) OttlaExtension second = TWO;
    }

    static class TwoThenOne extends WithTwoBrokers {
        @RegisterExtension @Order(1) OttlaExtension first = TWO;
        @RegisterExtension @Order(3) OttlaExtension second = ONE;
    }

    private static void besideTheOther(OttlaBroker broker, Consumer<OttlaControls> call) throws Exception {
        BOTH.await(60, SECONDS);
        try {
            call.accept(broker);
        } finally {
            BOTH.await(60, SECONDS);
        }
    }

    /** The other test makes its call between the two barriers. */
    private static void assertKeepsItsRecord(OttlaBroker broker) throws Exception {
        TopicPartition partition = write(broker);
        BOTH.await(60, SECONDS);
        BOTH.await(60, SECONDS);
        assertHasItsRecord(broker, partition);
    }

    private static TopicPartition write(OttlaBroker broker) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", broker.bootstrapServers(), "retry.backoff.ms", 5);
        var partition = new TopicPartition(UUID.randomUUID().toString(), 0);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>(partition.topic(), "one")).get();
        }
        return partition;
    }

    private static void assertHasItsRecord(OttlaBroker broker, TopicPartition partition) {
        Map<String, Object> settings = Map.of("bootstrap.servers", broker.bootstrapServers());
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            var partitions = List.of(partition);
            assertEquals(1, consumer.endOffsets(partitions).get(partition) - consumer.beginningOffsets(partitions).get(partition));
        }
    }
}
