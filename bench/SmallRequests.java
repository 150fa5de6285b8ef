import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * A steady load of small requests: SmallRequests BROKERS TOPIC PARTITIONS.
 *
 * Four producers with linger.ms=1 write records of 1 KB to all partitions in turn. Four consumers of one group commit after each poll.
 * A line 'RATE SECONDS' runs that for a while. The answer is '== RECORDS P50 P99', with end-to-end times in milliseconds.
 */
public class SmallRequests {
    static final int CLIENTS = 4;
    static final Queue<Long> latencies = new ConcurrentLinkedQueue<>();

    public static void main(String[] args) throws Exception {
        String brokers = args[0], topic = args[1];
        int partitions = Integer.parseInt(args[2]);
        var producers = new ArrayList<KafkaProducer<byte[], byte[]>>();
        for (int i = 0; i < CLIENTS; i++) {
            Map<String, Object> config = Map.of("bootstrap.servers", brokers, "linger.ms", 1, "batch.size", 131_072);
            producers.add(new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer()));
            var consumer = new Thread(() -> consume(brokers, topic));
            consumer.setDaemon(true);
            consumer.start();
        }
        for (var input = new Scanner(System.in); input.hasNext(); ) {
            int rate = input.nextInt(), records = (int) (rate * Double.parseDouble(input.next()));
            latencies.clear();
            long began = System.nanoTime();
            for (int i = 0; i < records; i++) {
                LockSupport.parkNanos(began + i * 1_000_000_000L / rate - System.nanoTime());
                byte[] value = ByteBuffer.allocate(1000).putLong(System.nanoTime()).array();
                producers.get(i % CLIENTS).send(new ProducerRecord<>(topic, i / CLIENTS % partitions, null, value));
            }
            while (latencies.size() < records) Thread.sleep(10);
            double[] ms = latencies.stream().mapToDouble(nanos -> nanos / 1e6).sorted().toArray();
            System.out.println("== " + records + " " + ms[ms.length / 2] + " " + ms[ms.length * 99 / 100]);
        }
    }

    static void consume(String brokers, String topic) {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", brokers, "group.id", "small", "enable.auto.commit", false, "auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(topic));
        while (true) {
            var records = consumer.poll(Duration.ofMillis(100));
            records.forEach(record -> latencies.add(System.nanoTime() - ByteBuffer.wrap(record.value()).getLong()));
            if (!records.isEmpty()) consumer.commitAsync(records.nextOffsets(), null);
        }
    }
}
