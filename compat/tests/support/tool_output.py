"""Removes from the output of Kafka's tools and Ottla's what may differ between them, or between any two runs."""

import re

from support.outputs import without_latest_level


def sorted_lines(match):
    return "".join(sorted(line.lstrip(" ") + "\n" for line in match[0].splitlines()))


def sorted_resources(match):
    return "\n".join(sorted(block.strip("\n") for block in re.split(r"\n(?=Adding|Current)", match[0]))) + "\n"


def sorted_set(match):
    return match[1] + str(sorted(re.findall(r"[\w-]+", match[2])))


HMAC = r"[\w+/]{86}=="
# Patterns and their replacements, in the order in which they are applied.
REPLACEMENTS = {
    HMAC: "HMAC",
    # Ids come before names, because some end with `-a`.
    r"(?<![\w-])[\w-]{22}(?![\w-])|[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}": "ID",
    r"(?<=perf-consumer-)\d+": "N",
    r"(?<=-)[Aa]\b": "@",
    # Some callers print the class of an exception before its message, others do not.
    r"^org\.apache\.kafka\.common\.errors\.\w+: ": "",
    # Java prints sets in a different order in each process.
    r"^(partition: .*\n)+|^(Acl \(pattern=.*\n)+": sorted_lines,
    r"((?:options|scenarios|(?:states|types) are): |only supports operations )(.*)": sorted_set,
    r"^(?: *\t[A-Z]\w+ *\n)+": sorted_lines,
    r"^(?: ?\t\(principal=.*\n?)+": sorted_lines,
    r"^((?:Adding|Current) ACLs for resource .*\n(?:\t.*\n)+\n?)+": sorted_resources,
    # These fields are found by reflection, so their order depends on the JVM.
    r'(?<="producer_send_success",).*(?=}$)': lambda match: ",".join(sorted(match[0].split(","))),
    # Kafka's tool prints the secrets of credentials, while Ottla's hides them.
    r"(?<==\[)-?\d+(, -?\d+){15,}(?=\])": "hidden",
    # Only Kafka's console consumer advertises this.
    r"^The consumer rebalance protocol \(KIP-848\) is production-ready!.*\n?": "",
    # Ottla's tools also know the metadata versions of Kafka 4.4.
    r"(?<=4\.3-IV0)(, 4\.[45]-IV\d)+": "",
    r" \(Commit:26b251a451ce941d\)": "",
    r"\d{13}|\d{4}-\d\d-\d\dT\d\d:\d\d(?!:)|\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d[.,:]\d{3}": "TIME",
    # Measured speeds and durations.
    r'((?<=records sent, )|(?<=latency: )|(?<=Percentiles: )|(?<=avg_throughput":)|(?<=^\d\t)).*': "N",
    r"^(TIME, TIME, [\d.]+), [\d.]+, (\d+), .*": r"\1, N, \2, N",
    r"\d+ ms ago *": "N ms ago",
    # The metadata log grows constantly.
    r"(?<=\sEpoch: )\d+$|(?<=^HighWatermark: {10})\d+|(?<=^1 {5}\tID\t)\d+ *": "N",
    r"[ \t]+$": "",
    # Logging is off for Kafka's tools, because other threads could log at any time. Ottla's tools do log errors.
    r"(?s)^\[TIME\] ERROR .*? \([\w.]+\)\n": "",
}


def normalize(text):
    text = without_counters(without_latest_level(text))
    for pattern, replacement in REPLACEMENTS.items():
        text = re.sub(pattern, replacement, text, flags=re.MULTILINE)
    return text.rstrip("\n")


def without_counters(text):
    """Removes the numbers in those columns of a table that grow from command to command."""
    rows = [line.split("\t") for line in text.split("\n")]
    for column, title in enumerate(rows[0]):
        if title.strip() in ("ProducerId", "LastSequence", "TransactionDurationMs"):
            for row in rows:
                if column < len(row) and row[column].strip().isdigit():
                    row[column] = "N"
    return "\n".join("\t".join(row) for row in rows)


def without_ottla_notes(errors):
    """Removes a line that Kafka's tool only logs, Ottla's hints, and warnings of a slow broker."""
    errors = re.sub(r"\nottla: did you mean .*", "", errors)
    return re.sub(r"(?m)^New offset .*\n?|^ottla: warning: cannot connect to .*\n", "", errors)


def without_stack_traces(text, output=""):
    """Removes Java's stack traces, but keeps their messages unless these are already in the output."""
    lines = text.split("\n")
    kept = []

    def is_known(message):
        return any(message in known for known in [output, *kept])

    for line, next_line in zip(lines, [*lines[1:], ""], strict=True):
        # The last two patterns are from a JSON format that Kafka's tool tries first.
        if re.match(r"\tat |\t\.\.\. \d+ |\tSuppressed: |com.fasterxml.* Cannot deserialize | at \[Source: ", line):
            continue
        exception = re.match(r"(Caused by: )?[\w.$]+(?:Exception|Error)(?:: (.*))?$", line)
        # Kafka's protocol exceptions have no stack trace.
        is_repeated = line.startswith("org.apache.kafka.common.errors.") and exception and is_known(exception[2])
        if exception and (exception[1] or is_repeated or re.match(r"\tat |Caused by: ", next_line)):
            message = re.sub(r"^([\w.$]+(Exception|Error): )+", "", exception[2] or "")
            # Invalid numbers were already reported in another message.
            if "NumberFormat" not in line and not is_known(message):
                kept.append(message)
        else:
            kept.append(line)
    return "\n".join(kept)
