"""Kills the broker (kill -9) repeatedly, while members of both protocols join, read, commit and leave."""
import os, random, signal

from node import Node, SHORT_SESSIONS, check
from scenarios.program import Program


def tell(node, rounds, seed):
    node.tools("topics --bootstrap-server BROKER --create --topic numbers --partitions 4")
    hammer = Program("Hammer", node.bootstrap, "numbers", seed)
    rng = random.Random(seed)
    try:
        for round in range(rounds):
            # Kills the broker soon after a commit or some time later. In every second round it has little time to work.
            answer = hammer.tell("acknowledged", 2 + rng.randrange(20), seconds=120)
            node.check(answer == "ok", f"round {round} of seed {seed}: every group goes on", answer)
            node.stop_ottla(signal.SIGKILL)
            node.start_ottla()
            if round % 2:
                hammer.tell("produced", 10 * rng.randrange(5), seconds=120)
                node.stop_ottla(signal.SIGKILL)
                node.start_ottla()
        answer = hammer.tell("finish", seconds=150)
        node.check(answer == "ok", f"seed {seed}: every number is read and committed in every group, and no commit goes back", answer)
    finally:
        hammer.close()


def play(options):
    node = Node("kill", options.ottla, *SHORT_SESSIONS)
    seed = int(os.environ.get("SEED", random.randrange(1_000_000)))
    try:
        node.properties()
        node.start_ottla()
        tell(node, 4 if options.short else 15, seed)
        node.stop_ottla()
    except Exception as error:
        check(False, f"kill of seed {seed} was cut off:", f"{type(error).__name__}: {error}")
    finally:
        node.close(options.keep)
