import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.serialization.*;

/**
 * Idempotent producers that write with acks=all while brokers crash: kafka run Load.java BROKERS TOPIC PARTITIONS PRODUCERS.
 *
 * Commands: 'acknowledged N' returns after every partition has acknowledged N more records, with the longest time without an acknowledgement since
 * the last command. 'finish' stops the producers and reads the topic: each acknowledged record must be at its offset and exist only once, and the
 * records of each producer must be in order. The answer is '== ok ...' or the error.
 */
public class Load {
    static final Queue<String> wrong = new ConcurrentLinkedQueue<>();
    static volatile boolean producing = true;
    static String topic;

    /** Acknowledged records of one partition. */
    static class Acknowledged {
        final Map<Long, String> records = new ConcurrentHashMap<>();
        final AtomicInteger count = new AtomicInteger();
        long last = System.nanoTime(), silence;

        synchronized void add(long offset, String value) {
            String before = records.put(offset, value);
            if (before != null)
                wrong.add("offset " + offset + " was acknowledged for " + before + " and for " + value);
            count.incrementAndGet();
            long now = System.nanoTime();
            silence = Math.max(silence, now - last);
            last = now;
        }

        boolean isBelow(long end) {
            return records.keySet().stream().allMatch(offset -> offset < end);
        }

        synchronized long longestSilence() {
            long longest = silence;
            silence = 0;
            return longest / 1_000_000;
        }
    }

    static void produce(int number, String brokers, Acknowledged[] partitions) {
        Map<String, Object> properties = Map.of("bootstrap.servers", brokers, "acks", "all", "linger.ms", "1", "reconnect.backoff.max.ms", "100",
            "retry.backoff.ms", "20", "retry.backoff.max.ms", "100", "metadata.max.age.ms", "1000", "request.timeout.ms", "5000", "delivery.timeout.ms", "90000");
        try (KafkaProducer<byte[], String> producer = new KafkaProducer<>(properties, new ByteArraySerializer(), new StringSerializer())) {
            for (int sequence = 0; producing; sequence++) {
                for (int partition = 0; partition < partitions.length; partition++) {
                    String value = number + ":" + sequence;
                    Acknowledged acknowledged = partitions[partition];
                    producer.send(new ProducerRecord<>(topic, partition, null, value), (where, error) -> {
                        if (error == null)
                            acknowledged.add(where.offset(), value);
                        else
                            wrong.add(value + " was given up: " + error);
                    });
                }
                Thread.sleep(3);
            }
        } catch (Exception error) {
            wrong.add("producer " + number + ": " + error);
        }
    }

    static String judge(String brokers, Acknowledged[] partitions) throws InterruptedException {
        int read = 0;
        Map<String, Object> properties = Map.of("bootstrap.servers", brokers, "auto.offset.reset", "none");
        try (KafkaConsumer<byte[], String> consumer = new KafkaConsumer<>(properties, new ByteArrayDeserializer(), new StringDeserializer())) {
            List<TopicPartition> all = new ArrayList<>();
            for (int partition = 0; partition < partitions.length; partition++)
                all.add(new TopicPartition(topic, partition));
            consumer.assign(all);
            consumer.seekToBeginning(all);
            Map<TopicPartition, Long> ends = endOffsets(consumer, partitions);
            List<Map<Long, String>> missing = new ArrayList<>();
            List<Map<String, Integer>> latest = new ArrayList<>();
            for (Acknowledged partition : partitions) {
                missing.add(new HashMap<>(partition.records));
                latest.add(new HashMap<>());
            }
            long end = System.nanoTime() + 60_000_000_000L;
            while (all.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition)) && System.nanoTime() < end)
                for (ConsumerRecord<byte[], String> record : consumer.poll(Duration.ofMillis(100))) {
                    read++;
                    String[] value = record.value().split(":");
                    String acknowledged = missing.get(record.partition()).remove(record.offset());
                    if (acknowledged != null && !acknowledged.equals(record.value()))
                        wrong.add(acknowledged + " was acknowledged at " + record.partition() + "/" + record.offset() + ", where " + record.value() + " is");
                    Integer before = latest.get(record.partition()).put(value[0], Integer.parseInt(value[1]));
                    if (before != null && before >= Integer.parseInt(value[1]))
                        wrong.add(record.value() + " at " + record.partition() + "/" + record.offset() + " comes after " + before);
                }
            for (int partition = 0; partition < partitions.length; partition++)
                if (!missing.get(partition).isEmpty())
                    wrong.add(missing.get(partition).size() + " acknowledged records of partition " + partition + " are lost, the first at "
                        + Collections.min(missing.get(partition).keySet()) + "; it ends at " + ends.get(all.get(partition)));
        }
        return "ok " + read;
    }

    /**
     * Asks for the end offsets until they cover all acknowledged records, for 30 seconds at most. A replaced leader
     * answers with its old high watermark until it hears from the controller, in Kafka too. A real loss stays.
     */
    static Map<TopicPartition, Long> endOffsets(Consumer<?, ?> consumer, Acknowledged[] partitions)
            throws InterruptedException {
        long deadline = System.nanoTime() + 30_000_000_000L;
        while (true) {
            Map<TopicPartition, Long> ends = consumer.endOffsets(consumer.assignment(), Duration.ofSeconds(60));
            boolean covered = ends.keySet().stream().allMatch(of -> partitions[of.partition()].isBelow(ends.get(of)));
            if (covered || System.nanoTime() > deadline)
                return ends;
            Thread.sleep(100);
        }
    }

    public static void main(String[] arguments) throws Exception {
        String brokers = arguments[0];
        topic = arguments[1];
        Acknowledged[] partitions = new Acknowledged[Integer.parseInt(arguments[2])];
        Arrays.setAll(partitions, partition -> new Acknowledged());
        List<Thread> producers = new ArrayList<>();
        for (int number = 0; number < Integer.parseInt(arguments[3]); number++) {
            int own = number;
            producers.add(new Thread(() -> produce(own, brokers, partitions)));
        }
        producers.forEach(Thread::start);
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] words = line.split("\t");
            String answer;
            if (words[0].equals("acknowledged")) {
                int[] goals = Arrays.stream(partitions).mapToInt(partition -> partition.count.get() + Integer.parseInt(words[1])).toArray();
                long end = System.nanoTime() + 90_000_000_000L;
                int waiting = 0;
                while (waiting < goals.length && wrong.isEmpty() && System.nanoTime() < end)
                    if (partitions[waiting].count.get() >= goals[waiting])
                        waiting++;
                    else
                        Thread.sleep(5);
                answer = waiting < goals.length ? "partition " + waiting + " acknowledges nothing"
                    : "ok " + Arrays.stream(partitions).mapToLong(Acknowledged::longestSilence).max().orElse(0);
            } else {
                producing = false;
                for (Thread producer : producers)
                    producer.join();
                answer = judge(brokers, partitions);
            }
            System.out.println("== " + (wrong.isEmpty() ? answer : "wrong: " + wrong.stream().limit(5).toList()));
        }
        System.exit(0);
    }
}
