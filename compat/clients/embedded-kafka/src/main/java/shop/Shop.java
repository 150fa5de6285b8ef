package shop;

import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.KafkaListener;

/** An application that collects the orders of a topic. It knows nothing of Ottla. */
@SpringBootApplication
public class Shop {
    final BlockingQueue<String> orders = new LinkedBlockingQueue<>(100);

    @KafkaListener(topics = "orders", groupId = "shop")
    void receive(String order) {
        orders.add(order);
    }
}
