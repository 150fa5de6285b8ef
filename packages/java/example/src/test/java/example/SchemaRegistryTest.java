package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import ottla.junit.OttlaBroker;
import ottla.junit.OttlaExtension;
import ottla.junit.OttlaOptions;

class SchemaRegistryTest {
    @ParameterizedTest
    @ValueSource(ints = {1, 3})
    void aResetEmptiesTheRegistryAndARestoreBringsItBack(int brokers) throws Exception {
        try (var broker = OttlaBroker.start(new OttlaOptions().schemaRegistry(true).brokers(brokers))) {
            ask(broker, "POST", "/subjects/orders-value/versions", "{\"schema\": \"\\\"string\\\"\"}");
            broker.snapshot("registered");
            broker.reset();
            assertEquals("[]", ask(broker, "GET", "/subjects", ""));
            broker.restore("registered");
            assertEquals("[\"orders-value\"]", ask(broker, "GET", "/subjects", ""));
        }
    }

    @Test
    void theRegistryIsOffUnlessTheOptionOrASettingTurnsItOn() throws Exception {
        assertThrows(IllegalStateException.class, new OttlaExtension().broker()::schemaRegistryUrl);
        try (var broker = OttlaBroker.start(Map.of("ottla.schema.registry.listeners", "127.0.0.1:0"))) {
            assertEquals("[]", ask(broker, "GET", "/subjects", ""));
        }
    }

    private static String ask(OttlaBroker broker, String method, String path, String body) throws Exception {
        var request = HttpRequest.newBuilder(URI.create(broker.schemaRegistryUrl() + path))
                .header("Content-Type", "application/json")
                .method(method, BodyPublishers.ofString(body));
        return HttpClient.newHttpClient().send(request.build(), BodyHandlers.ofString()).body();
    }
}
