package ottla.junit;

import java.util.Set;
import org.eclipse.microprofile.config.spi.ConfigSource;

/**
 * Provides the property {@code ottla.unavailable}, which is true on a platform without a binary. Quarkus decides about
 * Dev Services before it starts any test resource, so only a property can make them depend on the platform.
 * MicroProfile Config discovers this class automatically.
 */
public final class OttlaConfigSource implements ConfigSource {
    private static final String PROPERTY = "ottla.unavailable";

    @Override
    public Set<String> getPropertyNames() {
        return Set.of(PROPERTY);
    }

    @Override
    public String getValue(String name) {
        return PROPERTY.equals(name) ? String.valueOf(!Program.isAvailable()) : null;
    }

    @Override
    public String getName() {
        return "ottla-junit";
    }
}
