import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/**
 * Consumers that join and leave groups on command. Reads a command per line, with words separated by tabs. '== ok' or '== reason' ends each
 * answer. Members commit immediately what they have polled.
 */
public class Members {
    static final Map<String, Member> MEMBERS = new ConcurrentHashMap<>();

    static class Member extends Thread implements ConsumerRebalanceListener {
        final KafkaConsumer<String, String> consumer;
        final boolean paused;
        /** Whether it exceeds max.poll.interval.ms after each poll that returns records. */
        final boolean slow;
        final CountDownLatch assigned = new CountDownLatch(1);
        final Semaphore read = new Semaphore(0);
        volatile boolean leaving;
        volatile Throwable failed;

        /** NAME BROKER GROUP TOPICS [pause] [slow] [KEY=VALUE ...]. TOPICS that begin with ^ are a pattern, which the broker matches. */
        Member(String[] words) {
            Properties properties = new Properties();
            properties.putAll(Map.of("client.id", words[1], "bootstrap.servers", words[2], "group.id", words[3],
                "auto.offset.reset", "earliest", "enable.auto.commit", "false", "fetch.max.wait.ms", "20"));
            for (String word : Arrays.copyOfRange(words, 5, words.length))
                if (word.contains("="))
                    properties.put(word.substring(0, word.indexOf('=')), word.substring(word.indexOf('=') + 1));
            paused = Arrays.asList(words).contains("pause");
            slow = Arrays.asList(words).contains("slow");
            consumer = new KafkaConsumer<>(properties, new StringDeserializer(), new StringDeserializer());
            if (words[4].startsWith("^"))
                consumer.subscribe(new SubscriptionPattern(words[4]), this);
            else
                consumer.subscribe(List.of(words[4].split(",")), this);
        }

        @Override
        public void run() {
            try {
                while (!leaving) {
                    int count = consumer.poll(Duration.ofMillis(20)).count();
                    if (count > 0 && slow) {
                        Thread.sleep(3000);
                    } else if (count > 0) {
                        consumer.commitSync();
                        read.release(count);
                    }
                }
                consumer.close();
            } catch (Throwable error) {
                failed = error;
                assigned.countDown();
            }
        }

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            if (paused)
                consumer.pause(partitions);
            assigned.countDown();
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        }
    }

    /** TOPIC PARTITION COUNT TIMESTAMP: writes COUNT records with this timestamp. */
    static void fill(String broker, String topic, int partition, int count, long timestamp) throws Exception {
        Map<String, Object> properties = Map.of("bootstrap.servers", broker);
        try (KafkaProducer<String, String> producer = new KafkaProducer<>(properties, new StringSerializer(), new StringSerializer())) {
            List<Future<?>> sent = new ArrayList<>();
            for (int n = 0; n < count; n++)
                sent.add(producer.send(new ProducerRecord<>(topic, partition, timestamp, "key", topic + " " + partition + " " + n)));
            for (Future<?> one : sent)
                one.get();
        }
    }

    static String obey(String[] words) throws Exception {
        Member member = words.length > 1 ? MEMBERS.get(words[1]) : null;
        switch (words[0]) {
            case "fill":
                fill(words[1], words[2], Integer.parseInt(words[3]), Integer.parseInt(words[4]), Long.parseLong(words[5]));
                return "ok";
            case "join":
                member = new Member(words);
                MEMBERS.put(words[1], member);
                member.start();
                if (!member.assigned.await(30, TimeUnit.SECONDS))
                    return "no assignment";
                break;
            case "read":
                if (!member.read.tryAcquire(Integer.parseInt(words[2]), 30, TimeUnit.SECONDS))
                    return "read only " + member.read.availablePermits();
                break;
            case "leave":
                MEMBERS.remove(words[1]);
                member.leaving = true;
                member.join();
                break;
            default:
                return "no such command";
        }
        return member.failed == null ? "ok" : member.failed.toString();
    }

    public static void main(String[] arguments) throws Exception {
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String answer;
            try {
                answer = obey(line.split("\t"));
            } catch (Exception error) {
                answer = error.toString();
            }
            System.out.println("== " + answer);
        }
        System.exit(0);
    }
}
