package shop;

import jakarta.inject.Singleton;
import java.util.List;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.CopyOnWriteArrayList;
import org.eclipse.microprofile.reactive.messaging.Channel;
import org.eclipse.microprofile.reactive.messaging.Emitter;
import org.eclipse.microprofile.reactive.messaging.Incoming;

@Singleton
class Shop {
    final List<String> orders = new CopyOnWriteArrayList<>();
    @Channel("new-orders") Emitter<String> newOrders;

    CompletionStage<Void> placeOrder(String order) {
        return newOrders.send(order);
    }

    @Incoming("orders")
    void receive(String order) {
        orders.add(order);
    }
}
