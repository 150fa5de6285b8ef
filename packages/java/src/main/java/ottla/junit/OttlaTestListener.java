package ottla.junit;

import org.springframework.context.ApplicationContext;
import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestExecutionListener;

/**
 * Does for Spring's tests what {@link OttlaExtension} does for others: removes the rules that a test leaves behind,
 * explains failures, and clears the broker if {@code ottla.clear-before-each} is true. Spring finds this class by itself.
 */
public final class OttlaTestListener implements TestExecutionListener {
    @Override
    public void beforeTestMethod(TestContext context) {
        RunningTest test = RunningTest.begin();
        if (!context.hasApplicationContext()) {
            return;
        }
        ApplicationContext application = context.getApplicationContext();
        if (application.getEnvironment().getProperty("ottla.clear-before-each", Boolean.class, false)) {
            application.getBeanProvider(OttlaBroker.class).forEach(test::clearBeforeAndAfter);
        }
    }

    @Override
    public void afterTestMethod(TestContext context) {
        RunningTest.end(context.getTestException());
    }
}
