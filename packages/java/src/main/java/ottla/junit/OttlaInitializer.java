package ottla.junit;

import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.EnumerablePropertySource;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.PropertySource;

/**
 * Starts a broker for a Spring Boot application if the property {@code ottla.enabled} is true.
 * Spring Boot discovers this class automatically.
 *
 * <p>{@code spring.kafka.bootstrap-servers} and {@code ottla.bootstrap-servers} are set to the broker's address, and the {@link OttlaBroker}
 * is a bean. Properties like {@code ottla.broker.num.partitions} become its settings. The broker stops when the application context closes.
 *
 * <p>{@code ottla.topics}, {@code ottla.brokers}, {@code ottla.fixture}, {@code ottla.fixtures-dir} and
 * {@code ottla.chaos} are the {@link OttlaOptions}. {@code ottla.clear-before-each=true} gives each test empty topics.
 * {@code ottla.schema-registry=true} adds a schema registry, and sets {@code ottla.schema-registry-url} and the clients'
 * {@code schema.registry.url}. {@code ottla.web-ui-url} is set to the address of the web UI.
 */
public final class OttlaInitializer implements ApplicationContextInitializer<ConfigurableApplicationContext> {
    private static final String NAME = "ottlaBroker";
    private static final String PREFIX = "ottla.broker.";
    private static final Pattern KNOWN =
            Pattern.compile("ottla\\.(broker\\..+|enabled|topics(\\[\\d+])?|brokers|fixture|chaos|bootstrap-servers|controls-url|web-ui-url"
                    + "|schema-registry|schema-registry-url|fixtures-dir|clear-before-each)");
    /** A comma separates topics, except in {@code cleanup.policy=compact,delete}. */
    private static final String TOPIC_SEPARATOR = "\\s*,(?!(compact|delete)(:|,|$))\\s*";

    @Override
    public void initialize(ConfigurableApplicationContext context) {
        ConfigurableEnvironment environment = context.getEnvironment();
        if (!isEnabled(environment) || environment.getPropertySources().contains(NAME)) {
            return;
        }
        OttlaOptions options = options(environment);
        OttlaBroker broker = OttlaBroker.start(options);
        register(context, broker, broker::close);
        Map<String, Object> clients = new HashMap<>();
        setForClients(clients, "bootstrap-servers", broker.bootstrapServers());
        setForClients(clients, "properties.bootstrap.servers", broker.bootstrapServers());
        // The broker has no TLS and no logins, unless the test gives it other listeners.
        if (!options.sets("listeners")) {
            setForClients(clients, "security.protocol", "PLAINTEXT");
            setForClients(clients, "properties.security.protocol", "PLAINTEXT");
        }
        // These come first, so that a test never reaches the cluster that the application's own configuration names.
        environment.getPropertySources().addFirst(new MapPropertySource("ottlaClients", clients));
    }

    static boolean isEnabled(ConfigurableEnvironment environment) {
        return environment.getProperty("ottla.enabled", Boolean.class, false);
    }

    /** Returns a property that Spring's embedded Kafka cannot support. */
    static Optional<String> propertyThatNeedsOttla(ConfigurableEnvironment environment) {
        Stream<String> switches = Stream.of("ottla.enabled", "ottla.clear-before-each", "ottla.schema-registry")
                .filter(name -> environment.getProperty(name, Boolean.class, false));
        Stream<String> values = Stream.of("ottla.topics", "ottla.topics[0]", "ottla.fixture")
                .filter(name -> !environment.getProperty(name, "").isEmpty());
        Stream<String> settings = settings(environment).keySet().stream().map(key -> PREFIX + key);
        return Stream.of(switches, values, settings).flatMap(names -> names).findFirst()
                .map(name -> "the property " + name);
    }

    /** Makes the broker a bean, and its addresses properties. */
    static void register(ConfigurableApplicationContext context, OttlaBroker broker, DisposableBean stop) {
        Map<String, Object> addresses = new HashMap<>(Map.of("ottla.bootstrap-servers", broker.bootstrapServers(),
                "ottla.controls-url", broker.controlsUrl(), "ottla.web-ui-url", broker.webUiUrl()));
        if (broker.hasSchemaRegistry()) {
            addresses.put("ottla.schema-registry-url", broker.schemaRegistryUrl());
            setForClients(addresses, "properties.schema.registry.url", broker.schemaRegistryUrl());
        }
        context.getEnvironment().getPropertySources().addFirst(new MapPropertySource(NAME, addresses));
        context.getBeanFactory().registerSingleton(NAME, broker);
        // Beans are destroyed in reverse order, so the broker outlives its clients.
        ((DefaultSingletonBeanRegistry) context.getBeanFactory()).registerDisposableBean(NAME, stop);
    }

    private static void setForClients(Map<String, Object> properties, String name, String value) {
        for (String client : new String[] {"", "admin.", "consumer.", "producer.", "streams."}) {
            properties.put("spring.kafka." + client + name, value);
        }
    }

    static OttlaOptions options(ConfigurableEnvironment environment) {
        OttlaOptions options = new OttlaOptions().terms(Terms.PROPERTIES).settings(settings(environment));
        options = options.brokers(environment.getProperty("ottla.brokers", Integer.class, 1));
        options = options.schemaRegistry(environment.getProperty("ottla.schema-registry", Boolean.class, false));
        String topics = environment.getProperty("ottla.topics", "");
        if (!topics.isEmpty()) {
            options = options.topics(topics.split(TOPIC_SEPARATOR));
        }
        // A list in YAML arrives in this form.
        for (int index = 0; environment.containsProperty("ottla.topics[" + index + "]"); index++) {
            options = options.topics(environment.getProperty("ottla.topics[" + index + "]"));
        }
        String fixture = environment.getProperty("ottla.fixture", "");
        if (!fixture.isEmpty()) {
            options = options.fixture(Path.of(fixture));
        }
        options = options.fixturesDir(Path.of(environment.getProperty("ottla.fixtures-dir", "")));
        String chaos = environment.getProperty("ottla.chaos", "");
        return chaos.isEmpty() ? options : options.chaos(chaos);
    }

    private static Map<String, String> settings(ConfigurableEnvironment environment) {
        Map<String, String> settings = new HashMap<>();
        for (PropertySource<?> source : environment.getPropertySources()) {
            if (source instanceof EnumerablePropertySource) {
                for (String name : ((EnumerablePropertySource<?>) source).getPropertyNames()) {
                    if (name.startsWith(PREFIX)) {
                        settings.put(name.substring(PREFIX.length()), environment.getProperty(name));
                    }
                    // Builds pass system properties of their own, such as ottla.version.
                    if (name.startsWith("ottla.") && !KNOWN.matcher(name).matches() && !System.getProperties().containsKey(name)) {
                        throw new IllegalArgumentException("Unknown property " + name);
                    }
                }
            }
        }
        return settings;
    }
}
