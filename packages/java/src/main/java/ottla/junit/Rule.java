package ottla.junit;

import java.time.Duration;
import java.util.Map;

/** A rule that is in effect until it is closed. */
public final class Rule implements AutoCloseable {
    private final OttlaControls controls;
    private volatile Reply latest;
    private volatile boolean isRemoved;

    private Rule(OttlaControls controls, Reply added) {
        this.controls = controls;
        this.latest = added;
    }

    static Rule of(OttlaControls controls, Reply added) {
        Rule rule = new Rule(controls, added);
        RunningTest.current().ifPresent(test -> test.rules.add(rule));
        return rule;
    }

    public long id() {
        return latest.number("id");
    }

    /** Returns how many requests the rule has applied to. After its removal, this is the final number. */
    public long hits() {
        return isRemoved ? latest.number("hits") : call("GET");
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
        if (!isRemoved || hits() < hits) {
            latest = controls.await("/faults/" + id(), Map.of("hits", hits), timeout);
        }
        return latest.number("hits");
    }

    /** Removes the rule, and releases the requests that it holds. */
    public void remove() {
        if (isRemoved || controls.hasStopped()) {
            return;
        }
        try {
            call("DELETE");
        } catch (OttlaException refused) {
            // With 404, a clear or a reset has removed the rule already.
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

    private long call(String method) {
        latest = controls.call(method, "/faults/" + id(), Map.of());
        return latest.number("hits");
    }
}
