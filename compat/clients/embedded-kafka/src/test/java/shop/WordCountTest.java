package shop;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.assertj.core.api.Assertions.assertThat;

import java.util.Properties;
import java.util.UUID;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.junit.jupiter.api.RepeatedTest;
import org.junit.jupiter.api.extension.RegisterExtension;
import ottla.junit.OttlaExtension;
import ottla.junit.OttlaOptions;

/** Its second test fails until the manual's change for Kafka Streams is made. */
class WordCountTest {
    @RegisterExtension
    static OttlaExtension kafka = new OttlaExtension(new OttlaOptions().topics("words")).clearBeforeEach();

    @RepeatedTest(2)
    void countsFromZero() throws Exception {
        Properties settings = new Properties();
        settings.put("application.id", "word-count");
        settings.put("bootstrap.servers", kafka.broker().bootstrapServers());
        settings.put("state.dir", "target/state");
        settings.put("statestore.cache.max.bytes", 0);
        settings.put("consumer.session.timeout.ms", 6000);
        try (var streams = new KafkaStreams(countWords(new StreamsBuilder()).build(), settings);
                var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            streams.start();
            producer.send(new ProducerRecord<>("words", "tea", "")).get();
            assertThat(COUNTS.poll(60, SECONDS)).isEqualTo(1);
        }
    }

    static final BlockingQueue<Long> COUNTS = new LinkedBlockingQueue<>();

    static StreamsBuilder countWords(StreamsBuilder builder) {
        builder.stream("words", Consumed.with(Serdes.String(), Serdes.String()))
                .groupByKey().count().toStream().foreach((word, count) -> COUNTS.add(count));
        return builder;
    }
}
