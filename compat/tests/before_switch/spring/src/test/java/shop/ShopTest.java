package shop;

import static java.util.concurrent.TimeUnit.MINUTES;
import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Import;
import org.springframework.kafka.core.KafkaTemplate;

@Import(TestcontainersConfiguration.class)
@SpringBootTest
class ShopTest {
    @Autowired KafkaTemplate<String, String> template;
    @Autowired Shop shop;

    @Test
    void orderArrives() throws InterruptedException {
        template.send("orders", "tea");
        assertEquals("tea", shop.orders.poll(1, MINUTES));
    }
}
