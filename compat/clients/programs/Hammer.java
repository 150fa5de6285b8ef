import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.*;

/**
 * Consumer groups that must survive crashes of their broker: kafka run Hammer.java BROKER TOPIC SEED.
 *
 * Members of each group constantly read, commit, leave and rejoin, while a producer writes numbers. Each member that gets a partition checks that
 * the broker still has its acknowledged commits. Commands: 'produced N' and 'acknowledged N' return after that many more numbers were written, or
 * commits of each group acknowledged. 'finish' stops the producer and returns when every group has read and committed every number. The answer is
 * '== ok' or the error.
 */
public class Hammer {
    static final Map<String, Map<String, String>> GROUPS = Map.of(
        "eager", Map.of("partition.assignment.strategy", "org.apache.kafka.clients.consumer.RangeAssignor"),
        "cooperative", Map.of("partition.assignment.strategy", "org.apache.kafka.clients.consumer.CooperativeStickyAssignor"),
        "uniform", Map.of("group.protocol", "consumer"),
        "range", Map.of("group.protocol", "consumer", "group.remote.assignor", "range"));
    static final int MEMBERS = 2;
    static final AtomicInteger produced = new AtomicInteger();
    static final Queue<String> wrong = new ConcurrentLinkedQueue<>();
    static volatile boolean producing = true, over;
    static String broker, topic;

    static class Group {
        final String name;
        final Map<TopicPartition, Long> acknowledged = new ConcurrentHashMap<>();
        final Set<Integer> seen = ConcurrentHashMap.newKeySet();
        final AtomicInteger commits = new AtomicInteger();

        Group(String name) {
            this.name = name;
        }

        /** Checks that the broker returns at least the offsets that it had acknowledged before the request. */
        void judge(Consumer<?, ?> consumer, Collection<TopicPartition> partitions) {
            Map<TopicPartition, Long> before = new HashMap<>(acknowledged);
            Map<TopicPartition, OffsetAndMetadata> now = consumer.committed(new HashSet<>(partitions), Duration.ofSeconds(60));
            for (TopicPartition partition : partitions) {
                long offset = now.get(partition) == null ? -1 : now.get(partition).offset();
                if (offset < before.getOrDefault(partition, -1L))
                    wrong.add(name + ": " + partition + " is at " + offset + " after " + before.get(partition) + " was acknowledged");
            }
        }

        void judgeAll() {
            Map<String, Object> properties = Map.of("bootstrap.servers", broker, "group.id", name);
            try (KafkaConsumer<byte[], Integer> consumer = new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new IntegerDeserializer())) {
                judge(consumer, acknowledged.keySet());
            }
        }

        /** Runs a member from its start until it leaves. */
        void live(int number, Random random) {
            Map<String, Object> properties = new HashMap<>(Map.of("bootstrap.servers", broker, "group.id", name, "client.id", name + number,
                "auto.offset.reset", "earliest", "enable.auto.commit", "false", "max.poll.records", "7", "fetch.max.wait.ms", "20",
                "reconnect.backoff.max.ms", "100"));
            properties.putAll(GROUPS.get(name));
            if (!properties.containsKey("group.protocol"))
                properties.putAll(Map.of("session.timeout.ms", "6000", "heartbeat.interval.ms", "500"));
            KafkaConsumer<byte[], Integer> consumer = new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new IntegerDeserializer());
            Map<TopicPartition, OffsetAndMetadata> read = new HashMap<>();
            consumer.subscribe(List.of(topic), new ConsumerRebalanceListener() {
                @Override
                public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                    judge(consumer, partitions);
                }

                @Override
                public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
                    read.keySet().removeAll(partitions);
                }
            });
            try {
                for (int polls = 40 + random.nextInt(80); !over && (polls > 0 || !producing); polls--)
                    read(consumer, read);
            } catch (KafkaException error) {
                // While the coordinator loads its groups, Kafka answers SyncGroup with an error that its own client does not expect, so the member
                // ends.
                if (!String.valueOf(error.getMessage()).startsWith("Unexpected error from SyncGroup: The coordinator is loading"))
                    throw error;
            } catch (IllegalStateException error) {
                // With this protocol, the client's background thread can invalidate a position after a change of the leader while poll() is
                // advancing it, on Kafka too. That poll has dropped its records, so the member ends.
                if (!properties.containsKey("group.protocol") || !"Cannot set a new position without a valid current position".equals(error.getMessage()))
                    throw error;
            } finally {
                consumer.close(CloseOptions.timeout(Duration.ofSeconds(1)));
            }
        }

        /** Reads more records, and commits everything that is read but not acknowledged. */
        void read(Consumer<byte[], Integer> consumer, Map<TopicPartition, OffsetAndMetadata> read) {
            for (ConsumerRecord<byte[], Integer> record : consumer.poll(Duration.ofMillis(50))) {
                read.put(new TopicPartition(record.topic(), record.partition()), new OffsetAndMetadata(record.offset() + 1));
                seen.add(record.value());
            }
            if (read.isEmpty())
                return;
            try {
                consumer.commitSync(read, Duration.ofSeconds(10));
                read.forEach((partition, offset) -> acknowledged.merge(partition, offset.offset(), Math::max));
                commits.incrementAndGet();
                read.clear();
            } catch (CommitFailedException | RebalanceInProgressException | TimeoutException away) {
                // The next owner of the partition commits them.
            }
        }
    }

    static void produce() {
        Map<String, Object> properties = Map.of("bootstrap.servers", broker, "acks", "all", "linger.ms", "5", "reconnect.backoff.max.ms", "100");
        try (KafkaProducer<byte[], Integer> producer = new KafkaProducer<>(properties, new ByteArraySerializer(), new IntegerSerializer())) {
            while (producing) {
                List<Future<RecordMetadata>> sent = new ArrayList<>();
                for (int n = 0; n < 10; n++)
                    sent.add(producer.send(new ProducerRecord<>(topic, n % 4, null, produced.get() + n)));
                for (Future<RecordMetadata> one : sent)
                    one.get();
                produced.addAndGet(10);
                Thread.sleep(20);
            }
        } catch (Exception error) {
            wrong.add("the producer: " + error);
        }
    }

    /** Waits until nothing is missing. Returns the errors so far or null, or after 90 seconds what is still missing. */
    static String until(Callable<String> missing) throws Exception {
        long end = System.nanoTime() + 90_000_000_000L;
        for (String left = missing.call(); left != null; left = missing.call()) {
            if (!wrong.isEmpty() || System.nanoTime() > end)
                return "still missing: " + left;
            Thread.sleep(20);
        }
        return "ok";
    }

    public static void main(String[] arguments) throws Exception {
        broker = arguments[0];
        topic = arguments[1];
        List<Group> groups = GROUPS.keySet().stream().sorted().map(Group::new).toList();
        Thread producer = new Thread(Hammer::produce);
        producer.start();
        for (Group group : groups)
            for (int number = 0; number < MEMBERS; number++) {
                int member = number;
                Random random = new Random(Long.parseLong(arguments[2]) * 100 + member + 10 * groups.indexOf(group));
                new Thread(() -> {
                    while (!over)
                        try {
                            group.live(member, random);
                        } catch (Throwable error) {
                            wrong.add(group.name + member + ": " + error);
                        }
                }).start();
            }
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] words = line.split("\t");
            int number = words.length > 1 ? Integer.parseInt(words[1]) : 0;
            String answer;
            if (words[0].equals("produced")) {
                int goal = produced.get() + number;
                answer = until(() -> produced.get() >= goal ? null : goal - produced.get() + " numbers");
            } else if (words[0].equals("acknowledged")) {
                Map<Group, Integer> goals = new HashMap<>();
                groups.forEach(group -> goals.put(group, group.commits.get() + number));
                answer = until(() -> groups.stream().filter(group -> group.commits.get() < goals.get(group))
                    .map(group -> "commits of " + group.name).findFirst().orElse(null));
            } else {
                producing = false;
                producer.join();
                answer = until(() -> groups.stream().filter(group -> group.seen.size() < produced.get()
                        || group.acknowledged.values().stream().mapToLong(Long::longValue).sum() < produced.get())
                    .map(group -> group.name + " has read " + group.seen.size() + " of " + produced + " and committed " + group.acknowledged).findFirst().orElse(null));
                over = true;
                groups.forEach(Group::judgeAll);
            }
            System.out.println("== " + (wrong.isEmpty() ? answer : answer + "; wrong: " + wrong));
        }
        System.exit(0);
    }
}
