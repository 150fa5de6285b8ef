import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.state.Stores;

/** Counts the words of `text` into `counts`: kafka app WordCount.java BROKER NAME STATE-FOLDER GUARANTEE PROTOCOL [static]. Ends when its standard input closes. */
public class WordCount {
    public static void main(String[] arguments) throws Exception {
        Properties properties = new Properties();
        properties.putAll(Map.of(StreamsConfig.APPLICATION_ID_CONFIG, "words", StreamsConfig.BOOTSTRAP_SERVERS_CONFIG, arguments[0],
            StreamsConfig.CLIENT_ID_CONFIG, arguments[1], StreamsConfig.STATE_DIR_CONFIG, arguments[2],
            StreamsConfig.COMMIT_INTERVAL_MS_CONFIG, 200, StreamsConfig.NUM_STREAM_THREADS_CONFIG, 2,
            StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class, StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class,
            "auto.offset.reset", "earliest", StreamsConfig.GROUP_PROTOCOL_CONFIG, arguments[4]));
        if (arguments[4].equals("classic")) properties.put("session.timeout.ms", 6000);
        var storeKind = Stores.inMemoryKeyValueStore("store");
        if (arguments.length > 5) {
            properties.put("group.instance.id", arguments[1]);
            // The broker rebalances for a new process id, which an application without files gets at each start.
            storeKind = Stores.persistentKeyValueStore("store");
        }
        properties.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG, arguments[3]);
        if (System.getenv("CLIENT_PROPERTIES") != null) {
            try (var file = new java.io.FileReader(System.getenv("CLIENT_PROPERTIES"))) {
                properties.load(file);
            }
        }
        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("text").flatMapValues(line -> List.of(line.split(" "))).groupBy((key, word) -> word, Grouped.as("word"))
            .count(Materialized.<String, Long>as(storeKind).withValueSerde(Serdes.Long()))
            .toStream().mapValues(String::valueOf).to("counts");
        KafkaStreams streams = new KafkaStreams(builder.build(), properties);
        streams.setStateListener((now, before) -> System.out.println("== " + now));
        streams.start();
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        while (lines.readLine() != null) {
        }
        System.exit(streams.close(Duration.ofSeconds(30)) ? 0 : 1);
    }
}
