package ottla.junit;

import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.OptionalLong;
import java.util.TreeMap;
import java.util.stream.Collectors;

/** Describes the broker to start: {@code new OttlaOptions().brokers(3).topics("orders:6")}. Each method returns a changed copy. */
public final class OttlaOptions {
    private final Map<String, Object> settings = new TreeMap<>();
    private final List<String> topics = new ArrayList<>();
    private int brokers = 1;
    private int firstBrokerId = 1;
    /** One for each broker, or empty for free ports. */
    private List<Integer> ports = List.of();
    private Path fixture;
    private Path fixturesDir = Path.of("");
    private String chaos;
    private boolean schemaRegistry;
    private Terms terms = Terms.OPTIONS;

    /** Adds settings of Kafka's {@code server.properties}. */
    public OttlaOptions settings(Map<String, ?> settings) {
        OttlaOptions copy = copy();
        copy.settings.putAll(settings);
        return copy;
    }

    /** Adds topics that exist at startup and after each reset, each as {@code NAME[:PARTITIONS[:KEY=VALUE]...]}. */
    public OttlaOptions topics(String... topics) {
        OttlaOptions copy = copy();
        copy.topics.addAll(List.of(topics));
        return copy;
    }

    /** More than one broker starts a cluster. */
    public OttlaOptions brokers(int brokers) {
        OttlaOptions copy = copy();
        copy.brokers = brokers;
        return copy;
    }

    /** Starts from a copy of a directory that {@link OttlaControls#save} has written. */
    public OttlaOptions fixture(Path directory) {
        OttlaOptions copy = copy();
        copy.fixture = directory;
        return copy;
    }

    /** {@link OttlaControls#save} writes only inside this directory. The default is the working directory. */
    public OttlaOptions fixturesDir(Path directory) {
        OttlaOptions copy = copy();
        copy.fixturesDir = directory;
        return copy;
    }

    /** Turns the schema registry on or off: see {@link OttlaBroker#schemaRegistryUrl}. It is off by default. */
    public OttlaOptions schemaRegistry(boolean isOn) {
        OttlaOptions copy = copy();
        copy.schemaRegistry = isOn;
        return copy;
    }

    /** Turns chaos on or off. By default, the system property {@code ottla.chaos} or else the variable {@code OTTLA_CHAOS} decides. */
    public OttlaOptions chaos(boolean isOn) {
        return chaos(String.valueOf(isOn));
    }

    /** Turns chaos on, with this seed. */
    public OttlaOptions chaos(long seed) {
        return chaos(String.valueOf(seed));
    }

    OttlaOptions chaos(String option) {
        OttlaOptions copy = copy();
        copy.chaos = option;
        return copy;
    }

    /** Adds those of the settings that have no value yet. */
    OttlaOptions defaults(Map<String, ?> settings) {
        OttlaOptions copy = copy();
        settings.forEach(copy.settings::putIfAbsent);
        return copy;
    }

    OttlaOptions firstBrokerId(int id) {
        OttlaOptions copy = copy();
        copy.firstBrokerId = id;
        return copy;
    }

    /** The setting {@code listeners} takes precedence, as it does in Spring's broker. */
    OttlaOptions ports(List<Integer> ports) {
        OttlaOptions copy = copy();
        copy.ports = ports;
        return copy;
    }

    OttlaOptions terms(Terms terms) {
        OttlaOptions copy = copy();
        copy.terms = terms;
        return copy;
    }

    Terms terms() {
        return terms;
    }

    boolean sets(String key) {
        return settings.containsKey(key);
    }

    OptionalLong chaosSeed() {
        return Chaos.seed(chaos);
    }

    List<String> arguments() {
        List<String> arguments = new ArrayList<>(layout());
        // The broker ends when its standard input closes, so it also ends if the JVM is killed.
        arguments.addAll(List.of("--memory", "--until-input-ends", "--test-controls=127.0.0.1:0"));
        arguments.add("--fixtures-dir=" + fixturesDir.toAbsolutePath());
        topics.forEach(topic -> arguments.add("--topic=" + topic));
        settings.forEach((key, value) -> arguments.add("--override=" + key + "=" + value));
        if (fixture != null) {
            arguments.add("--fixture=" + fixture);
        }
        if (schemaRegistry) {
            arguments.add("--schema-registry=127.0.0.1:0");
        }
        chaosSeed().ifPresent(seed -> arguments.add("--chaos=" + seed));
        return arguments;
    }

    private List<String> layout() {
        String port = ports.isEmpty() || sets("listeners")
                ? "0"
                : ports.stream().map(String::valueOf).collect(Collectors.joining(","));
        if (brokers != 1) {
            return List.of("cluster", "--brokers=" + brokers, "--first-broker-id=" + firstBrokerId, "--port=" + port);
        }
        String host = port.equals("0") ? "127.0.0.1" : "localhost";
        String listeners = "--override=listeners=PLAINTEXT://" + host + ":" + port;
        boolean hasId = sets("node.id") || sets("broker.id");
        return hasId ? List.of(listeners) : List.of(listeners, "--override=node.id=" + firstBrokerId);
    }

    private OttlaOptions copy() {
        OttlaOptions copy = new OttlaOptions();
        copy.settings.putAll(settings);
        copy.topics.addAll(topics);
        copy.brokers = brokers;
        copy.firstBrokerId = firstBrokerId;
        copy.ports = ports;
        copy.fixture = fixture;
        copy.fixturesDir = fixturesDir;
        copy.chaos = chaos;
        copy.schemaRegistry = schemaRegistry;
        copy.terms = terms;
        return copy;
    }
}
