package shop;

import static java.util.concurrent.TimeUnit.MINUTES;
import static org.junit.jupiter.api.Assertions.assertEquals;

import io.micronaut.test.extensions.junit5.annotation.MicronautTest;
import jakarta.inject.Inject;
import org.junit.jupiter.api.Test;

@MicronautTest
class ShopTest {
    @Inject Shop shop;
    @Inject Shop.Client client;

    @Test
    void orderArrives() throws InterruptedException {
        client.send("tea");
        assertEquals("tea", shop.orders.poll(1, MINUTES));
    }
}
