import java.io.*;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.*;

/**
 * A transactional client that may be killed or paused at any time: kafka run Transactor.java ROLE BROKERS ID LIFE SEED JOURNAL.
 *
 * A 'writer' writes to the topics 'in' and 'side' and commits a number for its group. A 'mover' copies 'in' to 'out' and commits its consumer offsets
 * in the same transactions (KIP-447). A 'reader' reads all committed records. The client writes a line to JOURNAL before each action and after its
 * result is known, so that the journal is useful even after a kill -9. LIFE distinguishes processes with the same ID. The command 'leave' finishes the
 * current transaction, 'finish' does all remaining work; the answer is '== over'. After a fatal error, such as being fenced, the client prints the
 * reason and exits.
 */
public class Transactor {
    static final Map<String, Integer> WRITTEN = Map.of("in", 3, "side", 2);
    static final Duration TIMEOUT = Duration.ofSeconds(10);

    final String brokers, id, life;
    final Random rng;
    final OutputStream journal;
    volatile boolean leaving, finishing;
    KafkaProducer<byte[], String> producer;
    int number;

    Transactor(String brokers, String id, String life, long seed, String journal) throws IOException {
        this.brokers = brokers;
        this.id = id;
        this.life = life;
        this.rng = new Random(seed);
        this.journal = new FileOutputStream(journal, true);
    }

    /** Writes a line with a single call, so that it is never incomplete, even if this process is killed. */
    void note(Object... words) {
        StringJoiner line = new StringJoiner("\t", "", "\n");
        for (Object word : words)
            line.add(word.toString());
        try {
            journal.write(line.toString().getBytes(StandardCharsets.UTF_8));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    Map<String, Object> properties(Map<String, Object> more) {
        Map<String, Object> all = new HashMap<>(Map.of("bootstrap.servers", brokers, "client.id", id + "-" + life, "reconnect.backoff.max.ms", 200,
            "retry.backoff.max.ms", 200, "request.timeout.ms", 5000, "metadata.max.age.ms", 2000));
        all.putAll(more);
        return all;
    }

    KafkaConsumer<byte[], String> consumer(Map<String, Object> more) {
        Map<String, Object> properties = properties(Map.of("isolation.level", "read_committed", "auto.offset.reset", "earliest", "enable.auto.commit", false));
        properties.putAll(more);
        return new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new StringDeserializer());
    }

    /** Repeats a call that timed out. */
    static <T> T until(Callable<T> done) throws Exception {
        while (true)
            try {
                return done.call();
            } catch (TimeoutException again) {
                // All of the needed brokers may be offline for a while.
            }
    }

    void openProducer() throws Exception {
        producer = new KafkaProducer<>(properties(Map.of("transactional.id", id, "transaction.timeout.ms", 8000, "max.block.ms", 6000,
            "delivery.timeout.ms", 15000, "linger.ms", 2)), new ByteArraySerializer(), new StringSerializer());
        until(() -> {
            producer.initTransactions();
            return null;
        });
    }

    /** Writes these records and offsets in one transaction. Returns whether it was committed. */
    boolean transact(List<Map.Entry<TopicPartition, String>> values, Map<TopicPartition, OffsetAndMetadata> offsets, ConsumerGroupMetadata group, boolean commit) throws Exception {
        String name = id + "/" + life + "/" + ++number;
        List<ProducerRecord<byte[], String>> records = new ArrayList<>();
        StringJoiner planned = new StringJoiner("\t");
        for (Map.Entry<TopicPartition, String> value : values) {
            TopicPartition where = value.getKey();
            String text = name + "/" + records.size() + value.getValue();
            records.add(new ProducerRecord<>(where.topic(), where.partition(), null, text));
            planned.add(where + "=" + text);
        }
        note("begin", name, planned);
        try {
            List<Future<RecordMetadata>> sent = new ArrayList<>();
            producer.beginTransaction();
            for (ProducerRecord<byte[], String> record : records)
                sent.add(producer.send(record));
            producer.sendOffsetsToTransaction(offsets, group);
            if (commit) {
                note("ask", name, System.nanoTime());
                until(() -> {
                    producer.commitTransaction();
                    return null;
                });
                StringJoiner places = new StringJoiner("\t");
                for (Future<RecordMetadata> one : sent)
                    places.add(one.get().topic() + "-" + one.get().partition() + "@" + one.get().offset());
                note("committed", name, places);
                return true;
            }
        } catch (KafkaException error) {
            note("failed", name, error);
        }
        until(() -> {
            producer.abortTransaction();
            return null;
        });
        note("aborted", name);
        return false;
    }

    @SuppressWarnings("removal")
    void write() throws Exception {
        openProducer();
        ConsumerGroupMetadata group = new ConsumerGroupMetadata(id);
        while (!leaving) {
            List<Map.Entry<TopicPartition, String>> values = new ArrayList<>();
            for (int left = 1 + rng.nextInt(8); left > 0; left--) {
                String topic = rng.nextInt(3) > 0 ? "in" : "side";
                values.add(Map.entry(new TopicPartition(topic, rng.nextInt(WRITTEN.get(topic))), ""));
            }
            OffsetAndMetadata offset = new OffsetAndMetadata(Long.parseLong(life) * 1_000_000 + number + 1);
            transact(values, Map.of(new TopicPartition("side", 0), offset), group, rng.nextInt(4) > 0);
            Thread.sleep(rng.nextInt(40));
        }
    }

    void move(String protocol) throws Exception {
        openProducer();
        Map<String, Object> more = new HashMap<>(Map.of("group.id", "movers", "group.protocol", protocol, "max.poll.records", 15));
        if (protocol.equals("classic"))
            more.putAll(Map.of("session.timeout.ms", 4000, "heartbeat.interval.ms", 500));
        try (KafkaConsumer<byte[], String> consumer = consumer(more)) {
            consumer.subscribe(List.of("in"));
                while (!leaving && !(finishing && hasAll(consumer))) {
                ConsumerRecords<byte[], String> records = consumer.poll(Duration.ofMillis(50));
                if (records.isEmpty())
                    continue;
                List<Map.Entry<TopicPartition, String>> values = new ArrayList<>();
                for (ConsumerRecord<byte[], String> record : records)
                    values.add(Map.entry(new TopicPartition("out", record.partition()), " " + record.value()));
                if (!transact(values, records.nextOffsets(), consumer.groupMetadata(), finishing || rng.nextInt(8) > 0))
                    goBack(consumer);
            }
        }
    }

    /** Resets the consumer to the committed offsets, to read the records of an aborted transaction again. */
    static void goBack(Consumer<?, ?> consumer) throws Exception {
        Map<TopicPartition, OffsetAndMetadata> committed = until(() -> consumer.committed(consumer.assignment(), TIMEOUT));
        committed.forEach((partition, offset) -> consumer.seek(partition, offset == null ? 0 : offset.offset()));
    }

    /** Whether the consumer has all partitions and has reached their ends. */
    static boolean hasAll(Consumer<?, ?> consumer) throws Exception {
        Set<TopicPartition> own = consumer.assignment();
        Map<TopicPartition, Long> ends = until(() -> consumer.endOffsets(own, TIMEOUT));
        return own.size() == WRITTEN.get("in") && own.stream().allMatch(partition -> consumer.position(partition) >= ends.get(partition));
    }

    void read() throws Exception {
        List<TopicPartition> all = new ArrayList<>();
        Map.of("in", WRITTEN.get("in"), "side", WRITTEN.get("side"), "out", WRITTEN.get("in")).forEach((topic, partitions) -> {
            for (int partition = 0; partition < partitions; partition++)
                all.add(new TopicPartition(topic, partition));
        });
        readAll("read", all);
        // Reads everything again from the beginning after all other clients have finished.
        readAll("last", all);
        try (KafkaConsumer<byte[], String> committed = consumer(Map.of()); KafkaConsumer<byte[], String> any = consumer(Map.of("isolation.level", "read_uncommitted"))) {
            Map<TopicPartition, Long> stable = until(() -> committed.endOffsets(all, TIMEOUT)), ends = until(() -> any.endOffsets(all, TIMEOUT));
            all.forEach(partition -> note("end", partition, stable.get(partition), ends.get(partition)));
        }
    }

    /** Reads until the client should finish and no records are left. */
    void readAll(String word, List<TopicPartition> all) throws Exception {
        try (KafkaConsumer<byte[], String> consumer = consumer(Map.of())) {
            consumer.assign(all);
            consumer.seekToBeginning(all);
            Map<TopicPartition, Long> ends = null;
            while (ends == null || !ends.entrySet().stream().allMatch(end -> consumer.position(end.getKey()) >= end.getValue())) {
                ConsumerRecords<byte[], String> records = consumer.poll(Duration.ofMillis(100));
                long now = System.nanoTime();
                for (ConsumerRecord<byte[], String> record : records)
                    note(word, now, record.topic() + "-" + record.partition(), record.offset(), record.value());
                if (finishing && ends == null)
                    ends = until(() -> consumer.endOffsets(all, TIMEOUT));
            }
        }
    }

    void live(String role) throws Exception {
        switch (role) {
            case "writer" -> write();
            case "reader" -> read();
            default -> move(role);
        }
        if (producer != null)
            producer.close();
    }

    public static void main(String[] arguments) throws Exception {
        Transactor client = new Transactor(arguments[1], arguments[2], arguments[3], Long.parseLong(arguments[4]), arguments[5]);
        Thread listener = new Thread(() -> {
            try {
                client.finishing = "finish".equals(new BufferedReader(new InputStreamReader(System.in)).readLine());
            } catch (IOException gone) {
                // The parent process is gone.
            }
            client.leaving = !client.finishing;
        });
        listener.setDaemon(true);
        listener.start();
        try {
            client.live(arguments[0]);
            System.out.println("== over");
        } catch (Throwable error) {
            client.note("ended", error);
            System.out.println("== " + error);
        }
        System.exit(0);
    }
}
