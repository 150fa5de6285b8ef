package ottla.junit;

import org.springframework.test.context.TestContext;
import org.springframework.test.context.TestExecutionListener;

/** Removes the rules that a Spring test leaves behind, because the next test may share its broker. Spring finds this class by itself. */
public final class OttlaTestListener implements TestExecutionListener {
    @Override
    public void beforeTestMethod(TestContext context) {
        Rule.beginTest();
    }

    @Override
    public void afterTestMethod(TestContext context) {
        Rule.endTest();
    }
}
