package ottla.junit;

/** Prints the one warning that explains why a test is slow although it passes. */
final class SlowRebalances {
    static final String WARNING = "Rebalance is still waiting for a member";
    private static final String FIX = """
            A group waits for a member that has gone without leaving until its session times out. To avoid the wait,
            close each consumer at the end of its test, or give each test a unique group id. Kafka Streams does not
            leave its group on close by default: use Spring's setLeaveGroupOnClose(true), close it with CloseOptions
            that leave the group, or use a new application.id. See "If a test is now slower" in the manual.""";

    private SlowRebalances() {}

    /** Prints the new warnings of all brokers. Call this before the running tests change, since it names them. */
    static void print() {
        Log.OPEN.forEach(SlowRebalances::print);
    }

    static void print(Log log) {
        for (String warning : log.takeSlowRebalances()) {
            String tests = String.join(" or ", BrokerUser.namesOfUsers(log.controlsUrl()));
            Console.print("A rebalance was slow" + (tests.isEmpty() ? "" : " during " + tests) + ":\n"
                    + (warning + "\n" + FIX).indent(2).stripTrailing());
        }
    }
}
