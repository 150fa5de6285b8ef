// Testcontainers for Java, with Ottla's images instead of the original ones: see tests/test_testcontainers.py.

import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse.BodyHandlers;
import java.time.Duration;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import java.util.function.Supplier;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.redpanda.RedpandaContainer;
import org.testcontainers.utility.DockerImageName;

public class Main {
    static final String OTTLA = System.getenv("IMAGE");

    public static void main(String[] args) {
        System.setProperty("org.slf4j.simpleLogger.defaultLogLevel", "warn");
        scenario("apache/kafka", () -> new KafkaContainer("apache/kafka:99.9.9"), KafkaContainer::getBootstrapServers);
        scenario("apache/kafka-native", () -> new KafkaContainer("apache/kafka-native:99.9.9"), KafkaContainer::getBootstrapServers);
        scenario("apache/kafka with one more listener", () -> new KafkaContainer("apache/kafka:99.9.9").withListener("localhost:19092"), KafkaContainer::getBootstrapServers);
        scenario("cp-kafka", () -> new ConfluentKafkaContainer("confluentinc/cp-kafka:99.9.9"), ConfluentKafkaContainer::getBootstrapServers);
        scenario("cp-kafka by the older class, with ZooKeeper", () -> older("99.9.9"), org.testcontainers.containers.KafkaContainer::getBootstrapServers);
        scenario("cp-kafka by the older class", () -> older("99.9.9").withKraft(), org.testcontainers.containers.KafkaContainer::getBootstrapServers);
        scenario("cp-kafka 7.3 by the older class", () -> older("7.3.99").withKraft(), org.testcontainers.containers.KafkaContainer::getBootstrapServers);
        scenario("ottla for apache/kafka", () -> new KafkaContainer(DockerImageName.parse(OTTLA).asCompatibleSubstituteFor("apache/kafka")), KafkaContainer::getBootstrapServers);
        var asConfluent = DockerImageName.parse(OTTLA).asCompatibleSubstituteFor("confluentinc/cp-kafka");
        scenario("ottla for cp-kafka", () -> new ConfluentKafkaContainer(asConfluent), ConfluentKafkaContainer::getBootstrapServers);
        scenario("ottla by the older class", () -> new org.testcontainers.containers.KafkaContainer(asConfluent), org.testcontainers.containers.KafkaContainer::getBootstrapServers);
        scenario("redpanda", () -> new RedpandaContainer("docker.redpanda.com/redpandadata/redpanda:v99.9.9"), RedpandaContainer::getBootstrapServers);
        play("redpanda with authentication",
            () -> new RedpandaContainer("docker.redpanda.com/redpandadata/redpanda:v99.9.9").enableAuthorization().enableSasl().withSuperuser("admin")
                .enableSchemaRegistryHttpBasicAuth(),
            Main::asSuperuser);
        System.exit(0);
    }

    @SuppressWarnings("deprecation")
    static org.testcontainers.containers.KafkaContainer older(String tag) {
        return new org.testcontainers.containers.KafkaContainer(DockerImageName.parse("confluentinc/cp-kafka:" + tag));
    }

    /** Creates the user `admin` with Redpanda's admin API. Returns the client settings for a login as this user. */
    static Map<String, Object> asSuperuser(RedpandaContainer container) {
        String user = "{\"username\": \"admin\", \"password\": \"secret\", \"algorithm\": \"SCRAM-SHA-256\"}";
        var request = HttpRequest.newBuilder(URI.create(container.getAdminAddress() + "/v1/security/users")).header("Content-Type", "application/json");
        int status = HttpClient.newHttpClient().sendAsync(request.POST(HttpRequest.BodyPublishers.ofString(user)).build(), BodyHandlers.ofString()).join().statusCode();
        if (status != 200) {
            throw new AssertionError("no user was made: " + status);
        }
        return Map.of("bootstrap.servers", container.getBootstrapServers(), "security.protocol", "SASL_PLAINTEXT", "sasl.mechanism", "SCRAM-SHA-256",
            "sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required username=\"admin\" password=\"secret\";");
    }

    static <C extends GenericContainer<?>> void scenario(String name, Supplier<C> containers, Function<C, String> address) {
        play(name, containers, container -> Map.of("bootstrap.servers", address.apply(container)));
    }

    static <C extends GenericContainer<?>> void play(String name, Supplier<C> containers, Function<C, Map<String, Object>> client) {
        long began = System.nanoTime();
        try (C container = containers.get()) {
            container.start();
            long took = System.nanoTime() - began;
            sendAndPoll(client.apply(container));
            if (container instanceof RedpandaContainer) {
                register(((RedpandaContainer) container).getSchemaRegistryAddress());
            }
            System.out.println("PASS " + name + " – started within " + took / 1_000_000 + " ms");
        } catch (Exception | AssertionError failure) {
            System.out.println("FAIL " + name + " – " + failure + ", " + failure.getCause());
        }
    }

    /** A registry without logins ignores the password. */
    static void register(String registry) throws Exception {
        var request = HttpRequest.newBuilder(URI.create(registry + "/subjects/orders-value/versions"))
            .header("Content-Type", "application/json")
            .header("Authorization", "Basic " + Base64.getEncoder().encodeToString("admin:secret".getBytes()))
            .POST(HttpRequest.BodyPublishers.ofString("{\"schema\": \"\\\"string\\\"\"}"));
        String answer = HttpClient.newHttpClient().send(request.build(), BodyHandlers.ofString()).body();
        if (!answer.contains("\"id\":1")) {
            throw new AssertionError("no schema was registered: " + answer);
        }
    }

    static void sendAndPoll(Map<String, Object> servers) throws Exception {
        try (Admin admin = Admin.create(servers)) {
            admin.createTopics(List.of(new NewTopic("orders", 3, (short) 1))).all().get();
        }
        try (var producer = new KafkaProducer<>(servers, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "one")).get();
        }
        var group = new HashMap<>(servers);
        group.putAll(Map.of("group.id", "billing", "auto.offset.reset", "earliest"));
        try (var consumer = new KafkaConsumer<>(group, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            for (var end = System.nanoTime() + 10_000_000_000L; System.nanoTime() < end; ) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    if (record.value().equals("one")) {
                        return;
                    }
                }
            }
        }
        throw new AssertionError("no record within 10 s");
    }
}
