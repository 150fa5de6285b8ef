package ottla.junit;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.util.List;
import java.util.function.Consumer;

/** Prints the lines of the broker's log that explain why a test is slow although it passes. */
final class SlowRebalances {
    static final List<String> MESSAGES =
            List.of("Rebalance is still waiting for a member", "Group was waiting for a member that has timed out");
    private static final String FIX = """
            If that member has gone without leaving, its group waits until its session times out. To avoid the wait,
            close each consumer at the end of its test, or give each test a unique group id. Kafka Streams does not
            leave its group on close by default: use Spring's setLeaveGroupOnClose(true), close it with CloseOptions
            that leave the group, or use a new application.id. See "If a test is now slower" in the manual.""";
    private static final long POLL_INTERVAL_MS = 200;

    static {
        Runnable printRest = () -> Log.OPEN.forEach(log -> printWithoutTests(log, Console::printAtExit));
        Runtime.getRuntime().addShutdownHook(new Thread(printRest, "ottla-slow-rebalances-at-exit"));
    }

    private SlowRebalances() {}

    /** Prints the new warnings of all brokers. Call this before the running tests change, since it names them. */
    static void print() {
        Log.OPEN.forEach(SlowRebalances::print);
    }

    static void print(Log log) {
        for (String warning : log.takeSlowRebalances()) {
            String tests = String.join(" or ", BrokerUser.namesOfUsers(log.controlsUrl()));
            Console.print(message(tests.isEmpty() ? "" : " during " + tests, warning));
        }
    }

    /** Prints warnings as they appear, unless the end of a test will. Quarkus and Micronaut report no tests to us. */
    static void watch(Log log, Process broker) {
        Thread watcher = new Thread(() -> {
            try {
                while (!broker.waitFor(POLL_INTERVAL_MS, MILLISECONDS)) {
                    if (!BrokerUser.isAnyRunning()) {
                        printWithoutTests(log, Console::print);
                    }
                }
            } catch (InterruptedException interrupted) {
                // The rest is printed when the broker is closed, or when the JVM exits.
            }
        }, "ottla-slow-rebalances");
        watcher.setDaemon(true);
        watcher.start();
    }

    /** The lock keeps the JVM from exiting after a watcher has taken a warning, but before it has printed it. */
    private static synchronized void printWithoutTests(Log log, Consumer<String> console) {
        log.takeSlowRebalances().forEach(warning -> console.accept(message("", warning)));
    }

    private static String message(String when, String warning) {
        return "A rebalance was slow" + when + ":\n" + (warning + "\n" + FIX).indent(2).stripTrailing();
    }
}
