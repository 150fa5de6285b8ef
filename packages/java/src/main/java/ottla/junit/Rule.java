package ottla.junit;

import java.time.Duration;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;

/** A rule that is in effect until it is closed. */
public final class Rule implements AutoCloseable {
    /** The rules of the running test. They are kept by thread, so that parallel tests do not remove each other's rules. */
    private static final ThreadLocal<Queue<Rule>> OF_TEST = new InheritableThreadLocal<>();

    private final OttlaControls controls;
    private volatile Reply latest;
    private volatile boolean isRemoved;

    private Rule(OttlaControls controls, Reply added) {
        this.controls = controls;
        this.latest = added;
    }

    static Rule of(OttlaControls controls, Reply added) {
        Rule rule = new Rule(controls, added);
        if (OF_TEST.get() != null) {
            OF_TEST.get().add(rule);
        }
        return rule;
    }

    static void beginTest() {
        OF_TEST.set(new ConcurrentLinkedQueue<>());
    }

    /** Removes the rules that were added since {@link #beginTest}. */
    static void endTest() {
        Queue<Rule> rules = OF_TEST.get();
        OF_TEST.remove();
        if (rules != null) {
            rules.forEach(Rule::remove);
        }
    }

    public long id() {
        return latest.number("id");
    }

    /** Returns how many requests the rule has applied to. After its removal, this is the final number. */
    public long hits() {
        return isRemoved ? latest.number("hits") : call("GET", Map.of());
    }

    /** Waits for the first hit, for at most 30 seconds, and returns the number of hits. */
    public long await() {
        return await(1);
    }

    public long await(long hits) {
        return await(hits, OttlaControls.DEFAULT_TIMEOUT);
    }

    /** Throws an {@link OttlaException} with the closest requests if the rule has fewer hits after the timeout. */
    public long await(long hits, Duration timeout) {
        return isRemoved && hits() >= hits ? hits() : call("GET", Map.of("hits", hits, "wait_ms", timeout.toMillis()));
    }

    /** Removes the rule, and releases the requests that it holds. */
    public void remove() {
        if (isRemoved || controls.hasStopped()) {
            return;
        }
        try {
            call("DELETE", Map.of());
        } catch (OttlaException refused) {
            // With 404, a reset has removed the rule already.
            if (refused.status() != 404) {
                throw refused;
            }
        }
        isRemoved = true;
    }

    @Override
    public void close() {
        remove();
    }

    private long call(String method, Map<String, ?> fields) {
        latest = controls.call(method, "/faults/" + id(), fields);
        return latest.number("hits");
    }
}
