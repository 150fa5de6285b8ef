"""The commands of the tutorial and the quick start in docs/getting-started print what those pages say.

A code block with `terminal=1` starts the cluster or is typed into it, and one with `terminal=2` goes to a shell. It
must print the next block if that has `output=`, and otherwise nothing. With `output=soon`, the cluster may take its
time, and the shell's commands are repeated. `…` stands for any text in a line, and a last line with only `…` for any
further lines. Empty lines and the width of spaces do not count.
"""

import re

import pytest

from harness import ROOT, Node, Process, Program, free_port, ottla, run, wait_for_value

STEP = re.compile(r"(?s)```\w+ terminal=(\d)\n(.*?)```\n(?:\n```text output=(once|soon)\n(.*?)```)?")
# The tutorial says that it leaves these lines of the consumer out.
OMITTED = ("The consumer rebalance protocol", "Processed a total of")
# The pages use the default address, which a test cannot have.
SERVER = "OTTLA_BOOTSTRAP_SERVER"


@pytest.mark.needs("curl")
def test_tutorial_prints_what_it_says(tmp_path, enter, request):
    port = free_port(4)
    ports = {"9092": port, "9093": port + 1, "9094": port + 2, "9099": port + 3}
    text = re.sub(
        "|".join(ports), lambda match: str(ports[match[0]]), (ROOT / "docs/getting-started/tutorial.md").read_text()
    )
    steps = STEP.findall(text)
    assert sum(2 if when else 1 for _, _, when, _ in steps) == text.count("```") // 2, "a block is not tested"

    (tmp_path / "ottla").symlink_to(ottla())
    shell = enter(Program("terminal 2", env={"no_proxy": "*", "LC_ALL": "C", SERVER: f"localhost:{port}"}))
    shell.spawn("bash", cwd=shell.dir, start_new_session=True)
    request.addfinalizer(shell.kill_group)  # Ends the consumers in the background, too.
    shell.send(f"exec 2>&1; PATH={tmp_path}:$PATH")
    cluster = enter(Process("terminal 1"))

    for terminal, commands, when, expected in steps:
        print(commands)
        if terminal == "2":
            wait_for_value(lambda: mismatch(ask(shell, commands), expected), None, timeout=60 if when == "soon" else 0)
            continue
        seen = len(cluster.log())
        if cluster.popen:
            cluster.send(commands.strip())
        else:
            cluster.spawn(ottla(), commands.removeprefix("ottla"), f"--port {port} --http 127.0.0.1:0")
        if expected:
            wait_for_value(lambda: absent(cluster.log()[seen:], expected), [])
    assert cluster.finish() == 0


def test_quick_start_prints_what_it_says():
    steps = STEP.findall((ROOT / "docs/getting-started/quick-start.md").read_text())
    assert steps
    with Node(flags="--port $port") as broker:
        for _, commands, _, expected in steps:
            commands = commands.replace("ottla ", f"{ottla()} ")
            result = run("sh -ec", [f"exec 2>&1; {commands}"], env={SERVER: broker.address}, timeout=60)
            assert mismatch(result.stdout, expected) is None


def ask(shell, commands):
    shell.send(f"{commands}echo == done")
    output, result = shell.read_until("^== (done)", timeout=90)
    assert result, f"the commands have not ended: {output}"
    return output


def mismatch(output, expected):
    """Returns the output if it is not the expected one, and otherwise None."""
    got, expected = lines(output), lines(expected)
    if expected[-1:] == ["…"]:
        expected.pop()
        del got[len(expected) :]
    return None if re.fullmatch("\n".join(map(pattern, expected)), "\n".join(got)) else output


def absent(output, expected):
    """The expected lines that the cluster has not printed. Its nodes may log others, in any order."""
    return [line for line in lines(expected) if not any(re.fullmatch(pattern(line), got) for got in lines(output))]


def lines(text):
    return [" ".join(line.split()) for line in text.splitlines() if line.strip() and not line.startswith(OMITTED)]


def pattern(line):
    return ".*".join(map(re.escape, line.split("…")))
