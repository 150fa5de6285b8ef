package shop;

import static java.util.concurrent.TimeUnit.MINUTES;
import static org.awaitility.Awaitility.await;

import io.quarkus.test.junit.QuarkusTest;
import jakarta.inject.Inject;
import org.junit.jupiter.api.Test;

@QuarkusTest
class ShopTest {
    @Inject Shop shop;

    @Test
    void orderArrives() {
        shop.placeOrder("milk");
        await().atMost(1, MINUTES).until(() -> shop.orders.contains("milk"));
    }
}
