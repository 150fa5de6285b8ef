import static java.nio.charset.StandardCharsets.ISO_8859_1;

import com.fasterxml.jackson.core.json.JsonWriteFeature;
import com.fasterxml.jackson.databind.json.JsonMapper;
import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/**
 * Writes and reads records on command. They are JSON, with one character for each byte. Tabs separate the words.
 *
 *   write BROKERS TOPIC CODEC plain|commit|abort|open RECORDS   answers '== ok'
 *   read BROKERS TOPIC ISOLATION-LEVEL TEXT                     answers '== RECORDS' whose value has the text
 */
public class Records {
    static final JsonMapper JSON = JsonMapper.builder().enable(JsonWriteFeature.ESCAPE_NON_ASCII).build();

    record Header(String key, String value) {}

    record Entry(Integer partition, Long offset, Long timestamp, String key, String value, List<Header> headers) {}

    public static void main(String[] arguments) throws Exception {
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            String[] words = line.split("\t", -1);
            var config = new HashMap<String, Object>(Map.of("bootstrap.servers", words[1]));
            if (words[0].equals("write")) {
                config.putAll(Map.of("compression.type", words[3], "linger.ms", 1000));
                write(config, words[2], words[4], JSON.readValue(words[5], Entry[].class));
                System.out.println("== ok");
            } else {
                config.putAll(Map.of("isolation.level", words[3], "fetch.max.wait.ms", 5));
                System.out.println("== " + JSON.writeValueAsString(read(config, words[2], words[4])));
            }
        }
    }

    static void write(Map<String, Object> config, String topic, String ending, Entry[] entries) throws Exception {
        boolean isTransactional = !ending.equals("plain");
        if (isTransactional)
            config.putAll(Map.of("transactional.id", UUID.randomUUID().toString(), "transaction.timeout.ms", 900_000));
        var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
        if (isTransactional) {
            producer.initTransactions();
            producer.beginTransaction();
        }
        var results = new ArrayList<Future<?>>();
        for (Entry entry : entries) {
            var record = new ProducerRecord<>(topic, entry.partition, entry.timestamp, bytes(entry.key), bytes(entry.value));
            entry.headers.forEach(header -> record.headers().add(header.key, bytes(header.value)));
            results.add(producer.send(record));
        }
        producer.flush();
        for (Future<?> result : results)
            result.get();
        if (ending.equals("commit"))
            producer.commitTransaction();
        if (ending.equals("abort"))
            producer.abortTransaction();
        // Closing would abort the transaction.
        if (!ending.equals("open"))
            producer.close();
    }

    static List<Entry> read(Map<String, Object> config, String topic, String wanted) {
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            var all = consumer.partitionsFor(topic).stream().map(p -> new TopicPartition(topic, p.partition())).toList();
            consumer.assign(all);
            consumer.seekToBeginning(all);
            var ends = consumer.endOffsets(all);
            var found = new ArrayList<Entry>();
            while (all.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition)))
                for (var record : consumer.poll(Duration.ofMillis(20)))
                    if (Objects.toString(text(record.value()), "").contains(wanted))
                        found.add(entry(record));
            return found;
        }
    }

    static Entry entry(ConsumerRecord<byte[], byte[]> record) {
        var headers = Arrays.stream(record.headers().toArray()).map(h -> new Header(h.key(), text(h.value()))).toList();
        return new Entry(record.partition(), record.offset(), record.timestamp(), text(record.key()), text(record.value()), headers);
    }

    static byte[] bytes(String text) {
        return text == null ? null : text.getBytes(ISO_8859_1);
    }

    static String text(byte[] bytes) {
        return bytes == null ? null : new String(bytes, ISO_8859_1);
    }
}
