package ottla.junit;

import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Predicate;
import java.util.function.Supplier;

/** A running test or test class, whose records no other test may delete. A class counts because of its {@code @BeforeAll}. */
final class BrokerUser {
    /** The latest comes first. */
    private static final List<BrokerUser> RUNNING = new CopyOnWriteArrayList<>();

    private final Class<?> testClass;
    /** Null for a class. */
    private final Method method;
    /** Whether it uses the broker whose controls have this URL. That may change, since brokers start when they are needed. */
    private final Predicate<String> uses;
    private final Thread thread = Thread.currentThread();

    private BrokerUser(Class<?> testClass, Method method, Predicate<String> uses) {
        this.testClass = testClass;
        this.method = method;
        this.uses = uses;
    }

    static void begin(Class<?> testClass, Method method, Predicate<String> uses) {
        // A class may have started its application context already, so earlier warnings are attributed to it.
        if (method != null) {
            SlowRebalances.print();
        }
        RUNNING.add(0, new BrokerUser(testClass, method, uses));
    }

    static void end(Class<?> testClass, Method method) {
        SlowRebalances.print();
        // Repetitions of a method differ only in their thread.
        RUNNING.removeIf(user -> user.testClass == testClass && Objects.equals(user.method, method)
                && (method == null || user.thread == Thread.currentThread()));
    }

    static boolean isAnyRunning() {
        return !RUNNING.isEmpty();
    }

    /** Names the running tests that use a broker, or their classes while no test runs. */
    static List<String> namesOfUsers(String controlsUrl) {
        List<BrokerUser> known = RUNNING.stream().filter(user -> user.uses.test(controlsUrl)).toList();
        // Any test may have started a broker of its own.
        List<BrokerUser> users = known.isEmpty() ? List.copyOf(RUNNING) : known;
        boolean hasTest = users.stream().anyMatch(user -> user.method != null);
        return users.stream().filter(user -> user.method != null || !hasTest)
                .map(BrokerUser::toString).distinct().toList();
    }

    /** Makes a call of the controls, unless it would delete the records of another test. */
    static Reply protect(String controlsUrl, String path, Supplier<Reply> call) {
        if (!path.matches("/(clear|reset|snapshots/.*/restore)")) {
            return call.get();
        }
        refuseIfShared(controlsUrl, path);
        Reply reply = call.get();
        // Another test may have begun in the meantime.
        refuseIfShared(controlsUrl, path);
        return reply;
    }

    private static void refuseIfShared(String controlsUrl, String path) {
        List<BrokerUser> running = new ArrayList<>(RUNNING);
        List<BrokerUser> users = new ArrayList<>(running);
        users.removeIf(user -> !user.uses.test(controlsUrl));
        if (users.isEmpty()) {
            return;
        }
        // If the call comes from a thread that a test has started, the latest test is taken for the caller.
        BrokerUser caller = running.stream().filter(user -> user.thread == Thread.currentThread()).findFirst().orElse(users.get(0));
        for (BrokerUser user : users) {
            if (!user.includes(caller)) {
                throw new IllegalStateException("A " + path.substring(path.lastIndexOf('/') + 1) + " would delete the records of "
                        + user + ", which runs in parallel on the same broker. Use clearBeforeEach(), resetBeforeEach() or "
                        + "ottla.clear-before-each=true, which make tests take turns. Or start a broker for this test with OttlaBroker.start().");
            }
        }
    }

    private boolean includes(BrokerUser other) {
        if (method != null) {
            return method.equals(other.method) && thread == other.thread;
        }
        boolean includes = testClass == other.testClass;
        // A class also runs the @Nested classes that it inherits.
        for (Class<?> outer = other.testClass; outer.isMemberClass() && !Modifier.isStatic(outer.getModifiers()); ) {
            outer = outer.getEnclosingClass();
            includes |= outer.isAssignableFrom(testClass);
        }
        return includes;
    }

    @Override
    public String toString() {
        return testClass.getName() + (method == null ? "" : "." + method.getName());
    }
}
