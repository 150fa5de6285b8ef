package ottla.junit;

import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** How the user has configured a broker. The broker's messages name command line flags, which the user never sees. */
enum Terms {
    OPTIONS, PROPERTIES, ANNOTATION;

    /** The name of each flag, in the order of the constants. */
    private static final Map<String, List<String>> NAMES = Map.of(
            "brokers", List.of("OttlaOptions.brokers()", "ottla.brokers", "`count`"),
            "topic", List.of("OttlaOptions.topics()", "ottla.topics", "`topics`"),
            "override", List.of("OttlaOptions.settings()", "ottla.broker.*", "`brokerProperties`"),
            "port", List.of("the setting `listeners`", "ottla.broker.listeners",
                    "`ports`, or with `listeners` in `brokerProperties`"),
            "fixture", List.of("OttlaOptions.fixture()", "ottla.fixture", "ottla.fixture"),
            "fixtures-dir", List.of("OttlaOptions.fixturesDir()", "ottla.fixtures-dir", "ottla.fixtures-dir"),
            "chaos", List.of("OttlaOptions.chaos()", "ottla.chaos", "ottla.chaos"),
            "schema-registry",
            List.of("OttlaOptions.schemaRegistry(true)", "ottla.schema-registry=true", "ottla.schema-registry=true"));
    /** Matches {@code --topic}, and the form {@code '--topic <NAME>'} in errors about its value. */
    private static final Pattern FLAG = Pattern.compile("'--([a-z-]+)\\[?[ =]<[^']*'|(?<=\\s)--([a-z-]+)");

    /** Returns the beginning of the error for a broker that has not started. */
    String startFailure() {
        return "Ottla did not start with " + switch (this) {
            case OPTIONS -> "these OttlaOptions: ";
            case PROPERTIES -> "these ottla.* properties: ";
            case ANNOTATION -> "these attributes of @EmbeddedOttla: ";
        };
    }

    /** Rewrites a message of the broker in these terms. */
    String translate(String message) {
        String text = message
                .replaceAll("(?m)^(ottla|error): ", "")
                .replaceAll("\\s*For more information, try '--help'\\.", "")
                .replace(", and --check-config explains why", "")
                .replace("--port N or in listeners", "--port")
                .replaceAll("ottla cluster --brokers (\\d+) --controllers \\d+", "a cluster of $1 brokers");
        return FLAG.matcher(text).replaceAll(flag -> {
            List<String> names = NAMES.get(flag.group(1) != null ? flag.group(1) : flag.group(2));
            return Matcher.quoteReplacement(names == null ? flag.group() : names.get(ordinal()));
        });
    }
}
