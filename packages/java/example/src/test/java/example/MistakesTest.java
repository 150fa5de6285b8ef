package example;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.catchThrowable;

import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Path;
import java.util.Map;
import org.assertj.core.api.ThrowableAssert.ThrowingCallable;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.boot.SpringApplication;
import ottla.junit.OttlaBroker;
import ottla.junit.OttlaOptions;

/** Errors must name what the user has written, and not the flags of the broker's command line. */
class MistakesTest {
    @Test
    void errorsNameTheAttributes() {
        assertRejected(Map.of("count", 0), "`count` must be at least 1");
        assertRejected(Map.of("count", 500), "for `count`");
        assertRejected(Map.of("partitions", 0), "`partitions` must be at least 1");
        assertRejected(Map.of("topics", "orders:3"), "`topics`");
        assertRejected(Map.of("count", 2, "ports", new int[] {9092}), "`ports` needs one port for each broker");
        assertRejected(Map.of("ports", new int[] {70000}), "`ports`");
        assertRejected(Map.of("brokerPropertiesLocation", "classpath:missing"), "`brokerPropertiesLocation`");
        assertRejected(Map.of("brokerProperties", "num.partitions=many"), "Invalid value many");
        assertRejected(Map.of("brokerProperties", "authorizer.class.name=kafka.security.authorizer.AclAuthorizer"),
                "StandardAuthorizer");
    }

    @Test
    void aPortInUseNamesWhereToChangeIt() throws IOException {
        try (var taken = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            int port = taken.getLocalPort();
            String listeners = "PLAINTEXT://127.0.0.1:" + port;
            assertRejected(Map.of("ports", new int[] {port}), "`ports`");
            assertRejected(Map.of("count", 2, "ports", new int[] {0, port}), "`ports`");
            assertFails(() -> OttlaBroker.start(Map.of("listeners", listeners)), "the setting `listeners`");
            assertFails(() -> runWith("ottla.broker.listeners=" + listeners), "ottla.broker.listeners");
        }
    }

    @Test
    void errorsNameTheOptionsAndProperties(@TempDir Path elsewhere) {
        assertFails(() -> OttlaBroker.start(new OttlaOptions().brokers(0)), "OttlaOptions.brokers()");
        assertFails(() -> OttlaBroker.start(new OttlaOptions().topics("orders:many")), "OttlaOptions.topics()");
        assertFails(() -> runWith("ottla.brokers=-1"), "ottla.brokers");
        assertFails(() -> runWith("ottla.topics=orders:many"), "ottla.topics");
        try (var broker = OttlaBroker.start(new OttlaOptions().chaos(false))) {
            assertFails(broker::chaos, "OttlaOptions.chaos()");
            broker.snapshot("empty");
            assertFails(() -> broker.save("empty", elsewhere), "OttlaOptions.fixturesDir()");
        }
    }

    private static void runWith(String property) {
        SpringApplication.run(Object.class, "--ottla.enabled=true", "--" + property).close();
    }

    private static void assertRejected(Map<String, Object> attributes, String text) {
        assertFails(() -> AnnotationTest.contextWith(attributes).close(), text, "@EmbeddedOttla");
    }

    private static void assertFails(ThrowingCallable call, String... texts) {
        assertThat(catchThrowable(call)).message().contains(texts).doesNotContainPattern("--[a-z]");
    }
}
