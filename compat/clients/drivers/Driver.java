// The Java client's driver for tests/support/drivers.py, which describes the commands.
import java.io.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.*;

public class Driver extends Thread implements ConsumerRebalanceListener {
    static final Duration POLL = Duration.ofMillis(100);
    final BlockingQueue<String[]> commands = new LinkedBlockingQueue<>();
    final Map<String, Object> config = new HashMap<>();
    boolean quick;
    String mode, output;
    KafkaProducer<String, String> producer;
    KafkaConsumer<String, String> consumer;
    KafkaShareConsumer<String, String> share;

    Driver(String name) {
        super(name);
        start();
    }

    public static void main(String[] arguments) {
        var clients = new HashMap<String, Driver>();
        new BufferedReader(new InputStreamReader(System.in)).lines().map(line -> line.split(" "))
            .forEach(words -> clients.computeIfAbsent(words[0], Driver::new).commands.add(words));
        Runtime.getRuntime().halt(0);
    }

    public void run() {
        while (true) {
            String[] words = null;
            try {
                words = consumer == null && share == null ? commands.take() : commands.poll();
                if (words != null) say("answer " + execute(words[1], List.of(words).subList(2, words.length)));
                else if (share != null) pollShare();
                else poll();
            } catch (Exception error) {
                say((words == null ? "error " : "answer ") + name(error));
            }
        }
    }

    String execute(String command, List<String> words) throws Exception {
        switch (command) {
            case "connect" -> {
                config.putAll(Map.of("bootstrap.servers", words.get(0), "client.id", getName()));
                quick = words.get(1).equals("quick");
            }
            case "set" -> config.put(words.get(0), words.get(1));
            case "create" -> {
                try (var admin = Admin.create(config)) {
                    var topic = new NewTopic(words.get(0), Optional.of(2), Optional.empty());
                    admin.createTopics(List.of(topic)).all().get();
                }
            }
            case "producer" -> {
                var own = new HashMap<>(config);
                own.put("enable.idempotence", !words.get(0).equals("plain"));
                if (words.get(0).equals("transactional")) own.put("transactional.id", getName());
                producer = new KafkaProducer<>(own, new StringSerializer(), new StringSerializer());
                if (words.get(0).equals("transactional")) producer.initTransactions();
            }
            case "send" -> {
                return send(words.get(0), words.subList(1, words.size()));
            }
            case "begin" -> producer.beginTransaction();
            case "end" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            case "consumer" -> subscribe(words.get(0), words.get(1), words.get(2), words.get(3));
            case "commit" -> consumer.commitSync();
            case "close" -> {
                var open = Arrays.<AutoCloseable>asList(consumer, share, producer);
                consumer = null;
                share = null;
                for (var client : open) if (client != null) client.close();
            }
            default -> throw new IllegalArgumentException(command);
        }
        return "ok";
    }

    String send(String topic, List<String> records) throws InterruptedException {
        var sent = records.stream().map(record -> Arrays.copyOf(record.split(":"), 3))
            .map(record -> producer.send(new ProducerRecord<>(topic, Integer.valueOf(record[0]), record[2], record[1])))
            .toList();
        var results = new StringJoiner(" ");
        for (var result : sent) {
            try {
                results.add("" + result.get().offset());
            } catch (ExecutionException error) {
                results.add(name(error));
            }
        }
        return results.toString();
    }

    void subscribe(String protocol, String group, String topic, String mode) {
        this.mode = mode;
        output = topic + "-copy";
        var own = new HashMap<>(config);
        own.put("group.id", group);
        if (protocol.equals("share")) {
            own.put("share.acknowledgement.mode", "explicit");
            share = new KafkaShareConsumer<>(own, new StringDeserializer(), new StringDeserializer());
            share.subscribe(List.of(topic));
            return;
        }
        own.putAll(Map.of("group.protocol", protocol, "enable.auto.commit", false, "isolation.level", "read_committed"));
        own.putIfAbsent("auto.offset.reset", "earliest");
        if (quick && protocol.equals("classic")) own.put("heartbeat.interval.ms", 300);
        consumer = new KafkaConsumer<>(own, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic), this);
    }

    void poll() {
        var records = consumer.poll(POLL);
        records.forEach(this::report);
        if (records.isEmpty()) return;
        if (mode.equals("commit")) consumer.commitSync();
        if (mode.equals("copy")) copy(records);
    }

    void copy(ConsumerRecords<String, String> records) {
        producer.beginTransaction();
        try {
            for (var record : records) {
                producer.send(new ProducerRecord<>(output, record.partition(), null, record.value()));
            }
            producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
            producer.commitTransaction();
        } catch (KafkaException error) {
            say("aborted " + name(error));
            producer.abortTransaction();
            for (var partition : records.partitions()) {
                long first = records.records(partition).get(0).offset();
                if (consumer.assignment().contains(partition)) consumer.seek(partition, first);
            }
        }
    }

    void pollShare() {
        var records = share.poll(POLL);
        records.forEach(this::report);
        records.forEach(share::acknowledge);
        if (records.isEmpty()) return;
        share.commitSync().values().forEach(result -> result.ifPresent(error -> say("error " + name(error))));
    }

    void report(ConsumerRecord<String, String> record) {
        say("record " + record.partition() + " " + record.offset() + " " + record.value());
    }

    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        if (!partitions.isEmpty()) say("assigned " + partitions.size());
    }

    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}

    public void onPartitionsLost(Collection<TopicPartition> partitions) {
        say("lost " + partitions.size());
    }

    void say(String text) {
        System.out.println(getName() + " " + text);
    }

    static String name(Throwable error) {
        error.printStackTrace();
        while (error.getCause() != null) error = error.getCause();
        var known = Errors.forException(error);
        return known == Errors.UNKNOWN_SERVER_ERROR ? error.toString() : known.name();
    }
}
