package shop;

import static java.util.concurrent.TimeUnit.SECONDS;
import static org.assertj.core.api.Assertions.assertThat;

import org.apache.kafka.streams.StreamsBuilder;
import org.junit.jupiter.api.RepeatedTest;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.context.TestConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.EnableKafkaStreams;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.TestPropertySource;
import ottla.junit.EmbeddedOttla;

/** Its second test fails until the manual's change for Kafka Streams is made. */
@TestPropertySource(properties = {"spring.kafka.streams.application-id=spring-word-count", "spring.kafka.streams.state-dir=target/state",
        "spring.kafka.streams.properties.statestore.cache.max.bytes=0"})
@SpringBootTest(properties = "ottla.clear-before-each=true")
@EmbeddedOttla(topics = "words")
class SpringWordCountTest {
    @Autowired KafkaTemplate<String, String> template;

    @RepeatedTest(2)
    void countsFromZero() throws Exception {
        template.send("words", "tea", "").get();
        assertThat(WordCountTest.COUNTS.poll(60, SECONDS)).isEqualTo(1);
    }

    @TestConfiguration
    @EnableKafkaStreams
    static class Topology {
        @Bean
        String counting(StreamsBuilder builder) {
            return WordCountTest.countWords(builder).toString();
        }
    }
}
