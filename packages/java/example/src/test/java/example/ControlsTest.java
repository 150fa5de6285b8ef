package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;
import ottla.junit.Fault;
import ottla.junit.OttlaBroker;
import ottla.junit.OttlaControls;
import ottla.junit.OttlaException;
import ottla.junit.OttlaExtension;
import ottla.junit.OttlaOptions;
import ottla.junit.Reply;
import ottla.junit.Rule;

/** Uses the options and the test controls. */
class ControlsTest {
    private static final OttlaOptions OPTIONS = new OttlaOptions().topics("orders:1:cleanup.policy=compact")
            .fixturesDir(Path.of(System.getProperty("java.io.tmpdir")));
    private static final ProducerRecord<String, String> ORDER = new ProducerRecord<>("orders", "key", "value");

    @RegisterExtension static OttlaExtension kafka = new OttlaExtension(OPTIONS).resetBeforeEach();

    @RepeatedTest(2)
    void eachTestStartsWithoutRecords(OttlaBroker broker) throws Exception {
        assertEquals(0, send(broker));
    }

    @RepeatedTest(2)
    void rulesDoNotOutliveATestOnABrokerThatIsNotReset() {
        OttlaBroker shared = new OttlaExtension().broker();
        assertEquals(List.of(), shared.rules());
        shared.inject(Fault.hold());
    }

    @Test
    void rulesApplyUntilTheyAreClosedAndShowInTheJournal(OttlaBroker broker) throws Exception {
        Rule error = broker.inject(Fault.error("INVALID_RECORD").api("Produce").topic("orders").partition(0).always());
        try (error) {
            assertThrows(ExecutionException.class, () -> send(broker));
        }
        assertEquals(1, error.hits());
        try (var producer = producer(broker, Map.of());
                Rule hold = broker.inject(Fault.hold().api("Produce").after())) {
            var sent = producer.send(ORDER);
            hold.await();
            assertFalse(sent.isDone());
            List<Reply> requests = broker.journal(Map.of("api", "Produce")).objects("requests");
            assertEquals(List.of(error.id(), hold.id()), requests.stream().map(request -> request.number("rule")).toList());
        }
    }

    @Test
    void rulesReachTheBrokerAsGiven(OttlaBroker broker) {
        String name = "\"\\\n\u0001ü😀";
        broker.inject(Fault.delay(Duration.ofSeconds(2)).before().clientId(name).node(1).skip(1).times(2).probability(0.5).seed(3));
        broker.inject(Fault.disconnectBefore().group("g"));
        broker.inject(Fault.disconnectAfter().transactionalId("t"));
        List<Reply> rules = new OttlaControls(broker.controlsUrl()).rules();
        assertEquals(Map.of("client_id", name, "node", 1L), rules.get(0).get("match"));
        assertEquals(
                List.of(Map.of("delay_ms", 2000L, "when", "before"), Map.of("disconnect", "before"), Map.of("disconnect", "after")),
                rules.stream().map(rule -> rule.get("do")).toList());
        broker.removeRules();
        assertEquals(List.of(), broker.rules());
    }

    @Test
    void mistakesAreRefused(OttlaBroker broker) {
        assertEquals("match.api", assertThrows(OttlaException.class, () -> broker.inject(Fault.count().api("Produse"))).field());
        assertThrows(IllegalArgumentException.class, () -> OttlaBroker.start(Map.of("num.partitons", 3)));
    }

    @Test
    void aTimeoutShowsTheClosestRequests(OttlaBroker broker) throws Exception {
        Rule rule = broker.inject(Fault.count().api("Produce").topic("payments"));
        send(broker);
        var timeout = assertThrows(OttlaException.class, () -> rule.await(1, Duration.ZERO));
        assertTrue(timeout.isTimeout() && timeout.getMessage().contains("orders-0"), timeout.getMessage());
    }

    @Test
    void aGroupIsAwaitedAndEvicted(OttlaBroker broker) throws Exception {
        send(broker);
        send(broker);
        broker.compact("orders");
        String name = "a/b +";
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", broker.bootstrapServers(), "group.id", name, "auto.offset.reset", "earliest", "enable.auto.commit", false);
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            assertEquals(1, consumer.poll(Duration.ofSeconds(30)).iterator().next().offset());
            var timeout = assertThrows(OttlaException.class, () -> broker.group(name).lag(0).await(Duration.ZERO));
            assertTrue(timeout.getMessage().contains("lag_by_partition"), timeout.getMessage());
            consumer.commitSync();
            Reply member = broker.group(name).state("Stable").members(1).topic("orders").lag(0).await().objects("members").get(0);
            assertEquals(List.of(member.text("member_id")), broker.evictClient(name, member.text("client_id")));
            assertEquals("Empty", broker.group(name).describe().text("state"));
        }
    }

    @Test
    void aFencedProducerCannotSend(OttlaBroker broker) {
        try (var producer = producer(broker, Map.of("transactional.id", "t"))) {
            producer.initTransactions();
            producer.beginTransaction();
            broker.fenceProducer("t");
            assertThrows(ExecutionException.class, () -> producer.send(ORDER).get());
        }
    }

    @Test
    void aSnapshotIsRestoredSavedAndDeleted(OttlaBroker broker, @TempDir Path fixture) throws Exception {
        send(broker);
        broker.snapshot("s");
        send(broker);
        assertEquals(Duration.ofDays(7), broker.advanceClock(Duration.ofDays(7)));
        broker.restore("s");
        assertEquals(1, send(broker));
        broker.save("s", fixture);
        try (var other = OttlaBroker.start(new OttlaOptions().fixture(fixture))) {
            assertEquals(1, send(other));
        }
        broker.deleteSnapshot("s");
        assertEquals(List.of(), broker.snapshots());
    }

    @Test
    void theNodesOfAClusterObey() {
        try (var cluster = OttlaBroker.start(OPTIONS.brokers(3))) {
            cluster.moveLeader("orders", 0, 2);
            assertEquals(2, cluster.leader("orders", 0));
            assertEquals(1, cluster.moveGroupCoordinator("g", 1).number("to"));
            assertEquals("paused", third(cluster.pause(3)).text("state"));
            assertEquals("running", third(cluster.resume(3)).text("state"));
            assertEquals(true, third(cluster.isolate(3)).get("isolated"));
            assertEquals(false, third(cluster.heal(3)).get("isolated"));
            assertEquals("dead", third(cluster.kill(3)).text("state"));
            assertEquals("running", third(cluster.restart(3)).text("state"));
        }
    }

    /** The broker stays open, and compat/tests/test_packages.py checks that its report is shown when the JVM ends. */
    @Test
    void theSystemPropertyTurnsChaosOn() {
        String before = System.setProperty("ottla.chaos", "7");
        try (var calm = OttlaBroker.start(OPTIONS.chaos(false))) {
            assertEquals(7, new OttlaExtension().broker().chaos().number("seed"));
            assertThrows(OttlaException.class, calm::chaos);
        } finally {
            System.getProperties().compute("ottla.chaos", (name, value) -> before);
        }
    }

    private static Reply third(Reply cluster) {
        return cluster.objects("nodes").stream().filter(node -> node.number("id") == 3).findAny().orElseThrow();
    }

    private static long send(OttlaBroker broker) throws Exception {
        try (var producer = producer(broker, Map.of())) {
            return producer.send(ORDER).get().offset();
        }
    }

    private static KafkaProducer<String, String> producer(OttlaBroker broker, Map<String, ?> others) {
        Map<String, Object> settings = new HashMap<>(others);
        settings.put("bootstrap.servers", broker.bootstrapServers());
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }
}
