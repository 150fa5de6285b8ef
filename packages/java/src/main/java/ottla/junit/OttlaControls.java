package ottla.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URI;
import java.net.URLEncoder;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.StringJoiner;
import java.util.concurrent.CompletableFuture;

/** The test controls of a broker or a cluster. Each call returns once it is in effect, or throws an {@link OttlaException}. */
public class OttlaControls {
    static final Duration DEFAULT_TIMEOUT = Duration.ofSeconds(30);

    private final String url;

    /** Holds the client, which is slow to create, so that only tests that use the controls pay for it. */
    private static final class Http {
        static final HttpClient CLIENT =
                HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).proxy(HttpClient.Builder.NO_PROXY).build();
    }

    /** Attaches to a running broker, at a URL such as {@code http://127.0.0.1:9099/v1}. */
    public OttlaControls(String url) {
        this.url = url.replaceFirst("/$", "");
    }

    public String controlsUrl() {
        return url;
    }

    /** Adds a rule, which is in effect until it is closed. */
    public Rule inject(Fault fault) {
        return Rule.of(this, call("POST", "/faults", fault.fields()));
    }

    public List<Reply> rules() {
        return call("GET", "/faults").objects("faults");
    }

    public void removeRules() {
        call("DELETE", "/faults");
    }

    /** Returns the latest requests of clients in {@code requests}, and the numbers {@code last} and {@code dropped}. */
    public Reply journal() {
        return journal(Map.of());
    }

    /** Filters by {@code after}, {@code api}, {@code client_id}, {@code topic}, {@code group} or {@code transactional_id}. */
    public Reply journal(Map<String, ?> filters) {
        return call("GET", "/requests", filters);
    }

    /** Names a group, to describe it or to wait for it. */
    public Group group(String group) {
        return new Group(this, "/groups/" + encode(group), Map.of());
    }

    /** Returns the leaders and replicas of a topic. */
    public Reply topic(String topic) {
        return call("GET", "/topics/" + encode(topic));
    }

    public int leader(String topic, int partition) {
        return (int) topic(topic).objects("partitions").get(partition).number("leader");
    }

    public Reply cluster() {
        return call("GET", "/cluster");
    }

    /** Moves the leader of each partition to the next broker that is in sync. */
    public Reply moveLeader(String topic) {
        return act("move-leader", Map.of("topic", topic));
    }

    public Reply moveLeader(String topic, int partition) {
        return act("move-leader", Map.of("topic", topic, "partition", partition));
    }

    public Reply moveLeader(String topic, int partition, int to) {
        return act("move-leader", Map.of("topic", topic, "partition", partition, "to", to));
    }

    public Reply moveGroupCoordinator(String group) {
        return act("move-coordinator", Map.of("group", group));
    }

    public Reply moveGroupCoordinator(String group, int to) {
        return act("move-coordinator", Map.of("group", group, "to", to));
    }

    public Reply moveTransactionCoordinator(String transactionalId) {
        return act("move-coordinator", Map.of("transactional_id", transactionalId));
    }

    public Reply moveTransactionCoordinator(String transactionalId, int to) {
        return act("move-coordinator", Map.of("transactional_id", transactionalId, "to", to));
    }

    /** Removes all members from the group, as a session timeout does, and returns their ids. */
    public List<String> evictMembers(String group) {
        return act("evict-member", Map.of("group", group)).texts("evicted");
    }

    public List<String> evictMember(String group, String memberId) {
        return act("evict-member", Map.of("group", group, "member_id", memberId)).texts("evicted");
    }

    public List<String> evictClient(String group, String clientId) {
        return act("evict-member", Map.of("group", group, "client_id", clientId)).texts("evicted");
    }

    /** Aborts the open transaction and raises the epoch, as a new producer with this id does. */
    public Reply fenceProducer(String transactionalId) {
        return act("fence-producer", Map.of("transactional_id", transactionalId));
    }

    public Reply compact(String topic) {
        return act("compact", Map.of("topic", topic));
    }

    public Reply compact(String topic, int partition) {
        return act("compact", Map.of("topic", topic, "partition", partition));
    }

    /** Kills a node without a clean shutdown. */
    public Reply kill(int node) {
        return act("kill", Map.of("node", node));
    }

    public Reply restart(int node) {
        return act("restart", Map.of("node", node));
    }

    /** Freezes a node, with its connections open, until {@link #resume}. */
    public Reply pause(int node) {
        return act("pause", Map.of("node", node));
    }

    public Reply resume(int node) {
        return act("resume", Map.of("node", node));
    }

    /** Cuts a node off from the others until {@link #heal}. Clients can still reach it. */
    public Reply isolate(int node) {
        return act("isolate", Map.of("node", node));
    }

    public Reply heal(int node) {
        return act("heal", Map.of("node", node));
    }

    /** Advances the clock, and returns the sum of all advances since the last reset. */
    public Duration advanceClock(Duration duration) {
        return advanceClock(duration, false);
    }

    /** With {@code expireSessions}, the session timeouts of group members advance too. */
    public Duration advanceClock(Duration duration, boolean expireSessions) {
        Reply clock = call("POST", "/clock", Map.of("advance_ms", duration.toMillis(), "expire_sessions", expireSessions));
        return Duration.ofMillis(clock.number("advanced_ms"));
    }

    /**
     * Empties all topics and removes all faults. Keeps topics, schemas, groups and running clients.
     *
     * @throws IllegalStateException if another test uses the broker at the same time, as do {@link #reset} and {@link #restore}
     */
    public void clear() {
        call("POST", "/clear");
    }

    /** Resets the broker to its initial state, on the same ports. Create new clients afterwards. */
    public void reset() {
        call("POST", "/reset");
    }

    public void snapshot(String name) {
        call("PUT", "/snapshots/" + encode(name));
    }

    public void restore(String name) {
        call("POST", "/snapshots/" + encode(name) + "/restore");
    }

    /** Saves a snapshot into a new or empty directory inside {@link OttlaOptions#fixturesDir}. */
    public void save(String name, Path directory) {
        call("POST", "/snapshots/" + encode(name) + "/save", Map.of("directory", directory.toAbsolutePath()));
    }

    public List<String> snapshots() {
        return call("GET", "/snapshots").texts("snapshots");
    }

    public void deleteSnapshot(String name) {
        call("DELETE", "/snapshots/" + encode(name));
    }

    /** Returns the chaos seed, and the faults that it has injected. */
    public Reply chaos() {
        return call("GET", "/chaos");
    }

    /** Calls any API endpoint. The fields are sent as the body of a POST, and otherwise as the query. */
    public Reply call(String method, String path, Map<String, ?> fields) {
        return BrokerUser.protect(url, path, () -> Log.aroundCall(url, method, path, () -> exchange(method, path, fields)));
    }

    private Reply exchange(String method, String path, Map<String, ?> fields) {
        boolean hasBody = method.equals("POST");
        StringJoiner query = new StringJoiner("&", "?", "").setEmptyValue("");
        if (!hasBody) {
            fields.forEach((name, value) -> query.add(encode(name) + "=" + encode(value.toString())));
        }
        HttpResponse<String> response = send(HttpRequest.newBuilder(URI.create(url + path + query))
                .header("Content-Type", "application/json")
                .method(method, hasBody ? BodyPublishers.ofString(Json.write(fields)) : BodyPublishers.noBody())
                .build());
        String body = response.body();
        Reply reply = new Reply(body.startsWith("{") ? Json.read(body) : Map.of("error", body));
        if (response.statusCode() >= 400) {
            throw new OttlaException(response.statusCode(), translate(reply.text("error")), reply);
        }
        return reply;
    }

    private Reply call(String method, String path) {
        return call(method, path, Map.of());
    }

    /** Waits for conditions. All of JUnit's timeouts interrupt the test, so an interrupted wait reports its state. */
    Reply await(String path, Map<String, Object> conditions, Duration timeout) {
        CompletableFuture<String> report = new CompletableFuture<>();
        RunningTest.current().ifPresent(test -> test.waits.add(report));
        try {
            return call("GET", path, Fault.with(conditions, "wait_ms", timeout.toMillis()));
        } catch (IllegalStateException error) {
            if (Thread.interrupted()) {
                try {
                    call("GET", path, Fault.with(conditions, "wait_ms", 0));
                } catch (OttlaException state) {
                    report.complete("\nA wait was interrupted: " + state.getMessage());
                    error.addSuppressed(state);
                } finally {
                    Thread.currentThread().interrupt();
                }
            }
            throw error;
        } finally {
            report.complete("");
        }
    }

    private Reply act(String action, Map<String, ?> fields) {
        return call("POST", "/actions/" + action, fields);
    }

    /** Returns an error of the broker in the terms in which the user has configured it. */
    String translate(String message) {
        return message;
    }

    /** Whether the broker is known to have stopped. */
    boolean hasStopped() {
        return false;
    }

    private HttpResponse<String> send(HttpRequest request) {
        try {
            return Http.CLIENT.send(request, HttpResponse.BodyHandlers.ofString(UTF_8));
        } catch (IOException error) {
            throw new UncheckedIOException("The test controls at " + url + " are not responding", error);
        } catch (InterruptedException interrupted) {
            Thread.currentThread().interrupt();
            throw new IllegalStateException("Interrupted during " + request, interrupted);
        }
    }

    private static String encode(String text) {
        return URLEncoder.encode(text, UTF_8).replace("+", "%20");
    }
}
