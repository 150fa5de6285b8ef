import java.util.*;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/**
 * Leaves a committed, an aborted and an open transaction behind, or prints what consumers see of them:
 * kafka run Transactions.java BROKER leave LABEL, kafka run Transactions.java BROKER read.
 */
public class Transactions {
    static final List<TopicPartition> ORDERS = List.of(new TopicPartition("orders", 0), new TopicPartition("orders", 1));
    static final List<String> ENDS = List.of("committed", "aborted", "open");

    static void leave(String broker, String label) throws Exception {
        for (String end : ENDS) {
            Map<String, Object> options = Map.of("bootstrap.servers", broker, "transactional.id", end, "transaction.timeout.ms", 600_000);
            KafkaProducer<String, String> producer = new KafkaProducer<>(options, new StringSerializer(), new StringSerializer());
            // This aborts a transaction that was left open before.
            producer.initTransactions();
            producer.beginTransaction();
            for (int number = 0; number < 6; number++)
                producer.send(new ProducerRecord<>("orders", number % 2, end, label + " " + end + " " + number)).get();
            OffsetAndMetadata offset = new OffsetAndMetadata(label.length(), label);
            producer.sendOffsetsToTransaction(Map.of(ORDERS.get(0), offset), new ConsumerGroupMetadata("group-" + end));
            if (end.equals("committed")) producer.commitTransaction();
            if (end.equals("aborted")) producer.abortTransaction();
        }
        // Ends like a killed process, so that the open transaction is not aborted.
        Runtime.getRuntime().halt(0);
    }

    static void read(String broker) throws Exception {
        for (String isolation : List.of("read_committed", "read_uncommitted")) {
            Map<String, Object> options = Map.of("bootstrap.servers", broker, "isolation.level", isolation, "auto.offset.reset", "earliest");
            try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(options, new StringDeserializer(), new StringDeserializer())) {
                Map<TopicPartition, Long> ends = consumer.endOffsets(ORDERS);
                consumer.assign(ORDERS);
                List<String> seen = new ArrayList<>();
                while (ORDERS.stream().anyMatch(orders -> consumer.position(orders) < ends.get(orders)))
                    for (ConsumerRecord<String, String> one : consumer.poll(java.time.Duration.ofMillis(50)))
                        seen.add(isolation + " " + one.partition() + " " + one.offset() + " " + one.value());
                Collections.sort(seen);
                seen.forEach(System.out::println);
                ORDERS.forEach(orders -> System.out.println(isolation + " end of " + orders + ": " + ends.get(orders)));
            }
        }
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", broker))) {
            for (String end : ENDS)
                System.out.println(end + " " + admin.listConsumerGroupOffsets("group-" + end).partitionsToOffsetAndMetadata().get());
        }
    }

    public static void main(String[] arguments) throws Exception {
        if (arguments[1].equals("leave")) leave(arguments[0], arguments[2]); else read(arguments[0]);
    }
}
