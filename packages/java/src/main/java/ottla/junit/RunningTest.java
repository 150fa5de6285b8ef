package ottla.junit;

import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.Optional;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;

/** What must be removed after a test, and shown if it fails. JUnit's extension and Spring's listener share it. */
final class RunningTest {
    /** Tests are kept by thread, so that parallel tests do not remove each other's rules. */
    private static final ThreadLocal<RunningTest> CURRENT = new InheritableThreadLocal<>();
    private static final long SECONDS_FOR_A_WAIT_TO_REPORT = 2;

    final Queue<Rule> rules = new ConcurrentLinkedQueue<>();
    /** Each wait completes with its state if it was interrupted, and otherwise with an empty text. */
    final Queue<CompletableFuture<String>> waits = new ConcurrentLinkedQueue<>();
    /** The logs of all brokers that have run during the test. */
    final Set<Log> logs = ConcurrentHashMap.newKeySet();
    private final Queue<OttlaBroker> cleared = new ConcurrentLinkedQueue<>();
    private final Thread thread = Thread.currentThread();

    /** Carries text into the stack trace of a failure, which build tools and IDEs show. */
    private static final class Report extends RuntimeException {
        private static final long serialVersionUID = 1;

        Report(String text) {
            super(text, null, false, false);
        }
    }

    static Optional<RunningTest> current() {
        return Optional.ofNullable(CURRENT.get());
    }

    /** Begins a test, unless another extension has done so on this thread. */
    static RunningTest begin() {
        RunningTest test = current().filter(known -> known.thread == Thread.currentThread()).orElseGet(RunningTest::new);
        Log.OPEN.forEach(log -> log.beginTest(test));
        CURRENT.set(test);
        return test;
    }

    void clearBeforeAndAfter(OttlaBroker broker) {
        broker.clear();
        cleared.add(broker);
    }

    /** The failure is null if the test has passed. */
    static void end(Throwable failure) {
        RunningTest test = CURRENT.get();
        CURRENT.remove();
        if (test == null) {
            return;
        }
        if (failure != null) {
            test.explain(failure);
        }
        test.logs.forEach(log -> log.endTest(test));
        // This comes first, since removing a rule would let a held request carry records into the next test.
        test.cleared.stream().filter(broker -> !broker.hasStopped()).forEach(OttlaBroker::clear);
        test.rules.forEach(Rule::remove);
    }

    private void explain(Throwable failure) {
        StringBuilder text = new StringBuilder();
        // After a timeout, JUnit does not wait for a test that runs in a separate thread.
        waits.forEach(wait -> text.append(wait.completeOnTimeout("", SECONDS_FOR_A_WAIT_TO_REPORT, SECONDS).join()));
        logs.forEach(log -> text.append(log.report(this)));
        if (text.length() > 0) {
            failure.addSuppressed(new Report(text.toString()));
        }
    }
}
