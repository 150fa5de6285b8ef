import java.io.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * A share consumer that may be killed at any time: QueueWorker BROKERS POISON JOURNAL.
 *
 * It releases the records whose offset is a multiple of POISON, and gives the others a random outcome. Each outcome is written to JOURNAL before it is
 * sent, and again when the broker has confirmed it.
 */
public class QueueWorker {
    public static void main(String[] arguments) throws IOException {
        Map<String, Object> properties = Map.of("bootstrap.servers", arguments[0], "group.id", "workers", "share.acknowledgement.mode", "explicit",
            "reconnect.backoff.max.ms", 200, "request.timeout.ms", 5000, "metadata.max.age.ms", 2000);
        var consumer = new KafkaShareConsumer<>(properties, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of("jobs"));
        // Each write is a single call, so that no line is incomplete after a kill.
        OutputStream journal = new FileOutputStream(arguments[2], true);
        Random rng = new Random();
        while (true) {
            try {
                Map<Integer, String> lines = new HashMap<>();
                for (var record : consumer.poll(Duration.ofMillis(500))) {
                    int lot = record.offset() % Integer.parseInt(arguments[1]) == 0 ? 0 : rng.nextInt(10);
                    AcknowledgeType outcome = lot == 0 ? AcknowledgeType.RELEASE : lot == 1 ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT;
                    consumer.acknowledge(record, outcome);
                    String line = "sent %d %d %d %s\n".formatted(record.partition(), record.offset(), record.deliveryCount().get(), outcome);
                    lines.merge(record.partition(), line, String::concat);
                }
                journal.write(String.join("", lines.values()).getBytes());
                for (var result : consumer.commitSync(Duration.ofSeconds(10)).entrySet())
                    if (result.getValue().isEmpty())
                        journal.write(lines.getOrDefault(result.getKey().partition(), "").replace("sent", "confirmed").getBytes());
            } catch (KafkaException error) {
                error.printStackTrace();
            }
        }
    }
}
