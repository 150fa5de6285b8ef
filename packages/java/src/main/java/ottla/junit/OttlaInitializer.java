package ottla.junit;

import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.regex.Pattern;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.EnumerablePropertySource;
import org.springframework.core.env.MapPropertySource;
import org.springframework.core.env.PropertySource;

/**
 * Starts a broker for a Spring Boot application if the property {@code ottla.enabled} is true. Spring Boot finds this class by itself.
 *
 * <p>{@code spring.kafka.bootstrap-servers} and {@code ottla.bootstrap-servers} are set to the broker's address, and the {@link OttlaBroker}
 * is a bean. Properties like {@code ottla.broker.num.partitions} become its settings. The broker stops when the application context closes.
 *
 * <p>{@code ottla.topics}, {@code ottla.brokers}, {@code ottla.fixture}, {@code ottla.fixtures-dir} and
 * {@code ottla.chaos} are the {@link OttlaOptions}. {@code ottla.clear-before-each=true} gives each test empty topics.
 * {@code ottla.schema-registry=true} adds a schema registry, and sets {@code ottla.schema-registry-url} and the clients'
 * {@code schema.registry.url}.
 */
public final class OttlaInitializer implements ApplicationContextInitializer<ConfigurableApplicationContext> {
    private static final String NAME = "ottlaBroker";
    private static final String PREFIX = "ottla.broker.";
    private static final Pattern KNOWN =
            Pattern.compile("ottla\\.(broker\\..+|enabled|topics(\\[\\d+])?|brokers|fixture|chaos|bootstrap-servers|controls-url|page-url"
                    + "|schema-registry|schema-registry-url|fixtures-dir|clear-before-each)");
    /** A comma separates topics, except in {@code cleanup.policy=compact,delete}. */
    private static final String TOPIC_SEPARATOR = "\\s*,(?!(compact|delete)(:|,|$))\\s*";

    @Override
    public void initialize(ConfigurableApplicationContext context) {
        ConfigurableEnvironment environment = context.getEnvironment();
        if (!environment.getProperty("ottla.enabled", Boolean.class, false) || environment.getPropertySources().contains(NAME)) {
            return;
        }
        Map<String, String> settings = settings(environment);
        OttlaBroker broker = OttlaBroker.start(options(environment).settings(settings));
        String address = broker.bootstrapServers();
        // These come first, so that a test never reaches the cluster that the application's own configuration names.
        Map<String, Object> addresses = new HashMap<>(Map.of("ottla.bootstrap-servers", address, "ottla.controls-url", broker.controlsUrl()));
        addresses.put("ottla.page-url", broker.pageUrl());
        if (broker.hasSchemaRegistry()) {
            addresses.put("ottla.schema-registry-url", broker.schemaRegistryUrl());
        }
        for (String client : new String[] {"", "admin.", "consumer.", "producer.", "streams."}) {
            String prefix = "spring.kafka." + client;
            addresses.put(prefix + "bootstrap-servers", address);
            addresses.put(prefix + "properties.bootstrap.servers", address);
            if (broker.hasSchemaRegistry()) {
                addresses.put(prefix + "properties.schema.registry.url", broker.schemaRegistryUrl());
            }
            // The broker has no TLS and no logins, unless the test gives it other listeners.
            if (!settings.containsKey("listeners")) {
                addresses.put(prefix + "security.protocol", "PLAINTEXT");
                addresses.put(prefix + "properties.security.protocol", "PLAINTEXT");
            }
        }
        environment.getPropertySources().addFirst(new MapPropertySource(NAME, addresses));
        context.getBeanFactory().registerSingleton(NAME, broker);
        // Beans are destroyed in reverse order, so the broker outlives its clients.
        ((DefaultSingletonBeanRegistry) context.getBeanFactory()).registerDisposableBean(NAME, broker::close);
    }

    private static OttlaOptions options(ConfigurableEnvironment environment) {
        OttlaOptions options = new OttlaOptions().brokers(environment.getProperty("ottla.brokers", Integer.class, 1));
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
