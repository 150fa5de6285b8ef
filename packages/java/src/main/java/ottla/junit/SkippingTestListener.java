package ottla.junit;

import java.lang.reflect.Field;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.core.Ordered;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.StandardEnvironment;
import org.springframework.core.io.DefaultResourceLoader;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestContextAnnotationUtils;
import org.springframework.test.context.TestExecutionListener;
import org.springframework.test.context.support.TestPropertySourceUtils;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * On a platform without a binary, skips the Spring tests whose application context needs Ottla. Otherwise Spring would
 * report that the context failed to load. Spring discovers this class automatically.
 */
final class SkippingTestListener implements TestExecutionListener, Ordered {
    private static final String BOOT_LOADER = "org.springframework.boot.test.context.SpringBootContextLoader";
    private static final String BOOT_FILES =
            "org.springframework.boot.context.config.ConfigDataEnvironmentPostProcessor";
    /** Spring tries to load a context only once, and does not tell later tests why that failed. */
    private static final Map<MergedContextConfiguration, Optional<RuntimeException>> SKIPS = new ConcurrentHashMap<>();

    /** This listener must run before any other loads the context. */
    @Override
    public int getOrder() {
        return HIGHEST_PRECEDENCE;
    }

    /** Checks only the properties. It is too early to load the context, which may depend on {@code @BeforeAll}. */
    @Override
    public void beforeTestClass(TestContext context) {
        if (!Program.isAvailable()) {
            Optional<RuntimeException> skip = SKIPS.computeIfAbsent(configuration(context),
                    configuration -> propertyThatNeedsOttla(configuration).map(Skip::exception));
            if (skip.isPresent()) {
                throw skip.get();
            }
        }
    }

    @Override
    public void prepareTestInstance(TestContext context) {
        if (Program.isAvailable()) {
            return;
        }
        // With one instance per class, JUnit prepares the instance first.
        beforeTestClass(context);
        try {
            context.getApplicationContext();
        } catch (RuntimeException failure) {
            Optional<RuntimeException> skip = Skip.insteadOf(failure);
            SKIPS.put(configuration(context), skip);
            throw skip.orElse(failure);
        }
    }

    private static MergedContextConfiguration configuration(TestContext context) {
        Field field = ReflectionUtils.findField(context.getClass(), null, MergedContextConfiguration.class);
        ReflectionUtils.makeAccessible(field);
        return (MergedContextConfiguration) ReflectionUtils.getField(field, context);
    }

    private static Optional<String> propertyThatNeedsOttla(MergedContextConfiguration configuration) {
        if (!configuration.getContextLoader().getClass().getName().equals(BOOT_LOADER)) {
            return Optional.empty();
        }
        try {
            ConfigurableEnvironment environment = bootEnvironment(configuration);
            boolean startsBroker = OttlaInitializer.isEnabled(environment)
                    || TestContextAnnotationUtils.hasAnnotation(configuration.getTestClass(), EmbeddedOttla.class);
            return startsBroker ? OttlaInitializer.propertyThatNeedsOttla(environment) : Optional.empty();
        } catch (ReflectiveOperationException | RuntimeException unknown) {
            // Loading the context gives the answer, or the proper error.
            return Optional.empty();
        }
    }

    /** Returns the properties of the test and of files such as {@code application.yml}. */
    private static ConfigurableEnvironment bootEnvironment(MergedContextConfiguration configuration)
            throws ReflectiveOperationException {
        ConfigurableEnvironment environment = new StandardEnvironment();
        environment.setActiveProfiles(configuration.getActiveProfiles());
        TestPropertySourceUtils.addPropertiesFilesToEnvironment(
                environment, new DefaultResourceLoader(), configuration.getPropertySourceLocations());
        TestPropertySourceUtils.addInlinedPropertiesToEnvironment(
                environment, configuration.getPropertySourceProperties());
        ClassUtils.forName(BOOT_FILES, null).getMethod("applyTo", ConfigurableEnvironment.class)
                .invoke(null, environment);
        return environment;
    }
}
