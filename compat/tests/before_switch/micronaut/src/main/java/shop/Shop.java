package shop;

import io.micronaut.configuration.kafka.annotation.KafkaClient;
import io.micronaut.configuration.kafka.annotation.KafkaListener;
import io.micronaut.configuration.kafka.annotation.Topic;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;

@KafkaListener(groupId = "shop")
class Shop {
    final BlockingQueue<String> orders = new LinkedBlockingQueue<>();

    @Topic("orders")
    void receive(String order) {
        orders.add(order);
    }

    @KafkaClient
    interface Client {
        @Topic("orders")
        void send(String order);
    }
}
