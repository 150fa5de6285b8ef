"""Reduces the help of a tool to what Kafka's and Ottla's must have in common: the commands and the options.

Each function returns the text with HELP in place of the help, or with USAGE in place of a usage line before an error,
and a sorted list like `["--id/-i <>", "--list", "--state []", "command describe"]`. Brackets tell that an option needs
a value or may have one.
"""

import re

# The sentence with which Kafka's older tools begin their help, in the place of an error.
PURPOSE = r"(?:This tool |An interactive shell |Create, delete, describe, or change ).*\n"


def split_kafka_help(text):
    text = re.sub(r"(?ms)^usage: .*?(?=^[\w.-]+: +error: )", "USAGE\n", text)
    if table := re.search(rf"(?m)\s*^(?:{PURPOSE})?(Option .*Description[\s\S]*)", text):
        return with_placeholder(text, table), sorted(jopt_simple_options(table[1]))
    if help := re.search(r"(?ms)\s*^usage: .*", text):
        return with_placeholder(text, help), sorted(argparse4j_options(help[0]))
    return text, []


def split_ottla_help(text, release):
    """Leaves out what the help marks as missing in this release of Kafka."""
    text = re.sub(r"(?m)^Usage: ottla .*\n(?: .*\n)*(?=[\w.-]+: +error: )", "USAGE\n", text)
    help = re.search(r"(?m)\s*^.*\n\nUsage: ottla [\s\S]*", text)
    if not help:
        return text, []
    marks = ["[only in Ottla]"] + ["[since Kafka 4.4]"] * (release < "4.4")
    found = []
    for paragraph in help[0].split("\n\n"):
        rows = re.sub(r"\n {8,}", " ", paragraph).split("\n")[1:]
        for row in (row for row in rows if not any(mark in row for mark in marks)):
            if paragraph.startswith("Commands:"):
                found.append(f"command {row.split()[0]}")
            elif option := re.match(r" +(?:(-\w), )?(--\S+)(?: (\S+))?  ", row):
                short, name, value = option.groups("")
                found.append(describe([name, short], value[:1], many=value.endswith(">...")))
    return with_placeholder(text, help), sorted(found)


def with_placeholder(text, help):
    return f"{text[: help.start()]}\nHELP".lstrip("\n")


def describe(names, bracket, many=False):
    value = {"": "", "<": " <>", "[": " []"}[bracket]
    return "/".join(sorted(filter(None, names))) + value + "..." * many


def jopt_simple_options(table):
    """Descriptions mention options, too, so only the left column is read. A value may be on the line below its name."""
    header, _, *rows = table.split("\n")
    left = "\n".join(row[: header.index("Description")] for row in rows)
    return [describe([name], bracket) for name, bracket in re.findall(r"(?m)^(?:\* )?(--[\w.-]+)\s*([<[]?)", left)]


def argparse4j_options(help):
    """A title looks like `--id ID, -i ID`. Commands are indented by four blanks."""
    found = [f"command {name}" for name in re.findall(r"(?m)^    ([a-z][\w-]*)", help)]
    for title in re.findall(r"(?m)^  (-.*?)(?:  |$)", help):
        forms = title.split(", ")
        names = [form.split()[0] for form in forms]
        found.append(describe(names, "<" if " " in forms[0] else "", many=title.endswith(" ...]")))
    return found
