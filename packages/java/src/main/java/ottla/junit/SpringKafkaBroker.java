package ottla.junit;

import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.TopicPartition;
import org.springframework.kafka.test.EmbeddedKafkaBroker;

/** Presents a running broker to Spring Kafka's test utilities. This class is loaded only if the project has them. */
final class SpringKafkaBroker implements EmbeddedKafkaBroker {
    private static final Duration JOIN_TIMEOUT = Duration.ofMinutes(1);
    private static final Duration POLL_TIMEOUT = Duration.ofMillis(20);

    private final AnnotatedBroker annotated;

    SpringKafkaBroker(AnnotatedBroker annotated) {
        this.annotated = annotated;
    }

    @Override
    public String getBrokersAsString() {
        return annotated.broker.bootstrapServers();
    }

    @Override
    public Set<String> getTopics() {
        return new HashSet<>(annotated.topics);
    }

    @Override
    public int getPartitionsPerTopic() {
        return annotated.partitions;
    }

    @Override
    public void addTopics(String... names) {
        throwIfFailed(create(withDefaults(names)));
    }

    @Override
    public void addTopics(NewTopic... topics) {
        throwIfFailed(addTopicsWithResults(topics));
    }

    @Override
    public Map<String, Exception> addTopicsWithResults(String... names) {
        return listAndCreate(withDefaults(names));
    }

    /** Spring checks only the topics of this overload, and tests assert the beginning of its messages. */
    @Override
    public Map<String, Exception> addTopicsWithResults(NewTopic... topics) {
        Set<String> names = getTopics();
        for (NewTopic topic : topics) {
            if (!names.add(topic.name())) {
                throw new IllegalArgumentException("topic already exists: " + topic);
            }
            if (topic.replicationFactor() > annotated.count) {
                throw new IllegalArgumentException(
                        "Embedded kafka does not support the requested replication factor: " + topic);
            }
        }
        return listAndCreate(List.of(topics));
    }

    private List<NewTopic> withDefaults(String... names) {
        return Arrays.stream(names).distinct()
                .map(name -> new NewTopic(name, annotated.partitions, (short) annotated.count))
                .toList();
    }

    /** Tests rely on this to consume from a topic that their application has already created. */
    private Map<String, Exception> listAndCreate(List<NewTopic> topics) {
        if (SpringKafka.listsTopicsBeforeCreating()) {
            topics.forEach(topic -> annotated.topics.add(topic.name()));
        }
        return create(topics);
    }

    /** The result is null for each topic that was created. */
    private Map<String, Exception> create(List<NewTopic> topics) {
        Map<String, Exception> results = new HashMap<>();
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", getBrokersAsString()))) {
            admin.createTopics(topics).values().forEach((name, created) -> results.put(name, failureOf(created)));
        }
        results.keySet().stream().filter(name -> results.get(name) == null).forEach(annotated.topics::add);
        return results;
    }

    private static void throwIfFailed(Map<String, Exception> results) {
        Optional<Exception> failure = results.values().stream().filter(Objects::nonNull).findAny();
        if (failure.isPresent()) {
            throw new KafkaException(failure.get());
        }
    }

    private static Exception failureOf(KafkaFuture<?> call) {
        try {
            call.get();
            return null;
        } catch (ExecutionException failure) {
            return failure;
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            return interrupted;
        }
    }

    @Override
    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer) {
        consumeFromAllEmbeddedTopics(consumer, false);
    }

    @Override
    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, annotated.topics.toArray(String[]::new));
    }

    @Override
    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, String topic) {
        consumeFromEmbeddedTopics(consumer, false, topic);
    }

    @Override
    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, boolean seekToEnd, String topic) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topic);
    }

    @Override
    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, String... topics) {
        consumeFromEmbeddedTopics(consumer, false, topics);
    }

    @Override
    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd, String... topics) {
        List<String> unknown = Arrays.stream(topics).filter(topic -> !annotated.topics.contains(topic)).toList();
        if (!unknown.isEmpty()) {
            throw new IllegalStateException("topic(s):'" + unknown + "' are not in embedded topic list");
        }
        join(consumer, List.of(topics));
        // This also returns to the records that the polls have skipped.
        if (seekToEnd) {
            consumer.seekToEnd(consumer.assignment());
        } else {
            consumer.seekToBeginning(consumer.assignment());
        }
        // A seek is lazy, and would miss records that are sent before the next poll.
        consumer.assignment().forEach(consumer::position);
    }

    private static void join(Consumer<?, ?> consumer, List<String> topics) {
        AtomicBoolean hasJoined = new AtomicBoolean();
        consumer.subscribe(topics, new ConsumerRebalanceListener() {
            @Override
            public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                hasJoined.set(true);
            }

            @Override
            public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}
        });
        for (Instant deadline = Instant.now().plus(JOIN_TIMEOUT); !hasJoined.get(); consumer.poll(POLL_TIMEOUT)) {
            if (Instant.now().isAfter(deadline)) {
                throw new IllegalStateException("The consumer got no partitions of " + topics + " within " + JOIN_TIMEOUT.toSeconds() + " s");
            }
        }
    }

    @Override
    public void destroy() {
        annotated.close();
    }

    @Override
    public EmbeddedKafkaBroker adminTimeout(int seconds) {
        return this;
    }

    @Override
    public EmbeddedKafkaBroker kafkaPorts(int... ports) {
        throw tooLate("ports");
    }

    @Override
    public EmbeddedKafkaBroker brokerProperties(Map<String, String> properties) {
        throw tooLate("brokerProperties");
    }

    @Override
    public EmbeddedKafkaBroker brokerListProperty(String name) {
        throw tooLate("bootstrapServersProperty");
    }

    private static RuntimeException tooLate(String attribute) {
        return new UnsupportedOperationException("The broker is already running. Set `" + attribute + "` of @EmbeddedOttla instead.");
    }
}
