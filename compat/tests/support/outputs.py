"""Makes the output of Kafka's tools comparable."""

import re


def without_latest_level(text):
    """Removes the highest supported metadata.version and share.version, because Ottla's are those of Kafka 4.4."""
    return re.sub(
        r"(Feature: (?:metadata|share)\.version\s.*SupportedMaxVersion: ).*?(?=FinalizedVersion)", r"\1", text
    )


def rows(text, prefix=""):
    """The cells of each line of a table that begins with the prefix."""
    return [line.split() for line in text.splitlines() if line.strip() and line.startswith(prefix)]


def assert_same(expected, actual, ignored=()):
    """Compares two dictionaries of commands and their lines, except for the commands that have these endings."""
    assert actual.keys() == expected.keys()
    for command, lines in expected.items():
        if not command.endswith(ignored):
            assert actual[command] == lines, command
