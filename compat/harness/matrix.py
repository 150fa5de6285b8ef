"""The client matrix: runs the cases of clients/cases.txt with real client libraries, against any broker.

A client is a directory in clients/ with one program and one pinned dependency file. The program is started as
`PROGRAM BOOTSTRAP PREFIX CASE...`, with the replication factor for new topics in REPLICAS. For each case in that order,
it prints `PASS case`, `FAIL case reason`, or `SKIP case reason` if the library lacks the feature.
CLIENT_PROPERTIES may name a file with more configuration (for kcat: KCAT_CONFIG).

The further case `read-topic` reads the first partition of TOPIC, and expects RECORDS values that count up from 0.
"""

import re
import secrets
from typing import NamedTuple

from .install import install
from .paths import COMPAT
from .process import Process

CLIENTS = sorted(program.parent.name for program in COMPAT.glob("clients/*/[Mm]ain*"))
CASES = re.findall(r"(?m)^[\w-]+", (COMPAT / "clients/cases.txt").read_text())
LIBRDKAFKA_BUILD = ["cmake", "deb:libcurl4-openssl-dev", "deb:libssl-dev", "deb:libzstd-dev", "deb:zlib1g-dev"]
NEEDS = {"kcat": ["kcat"], "confluent-kafka-javascript": LIBRDKAFKA_BUILD, "rdkafka-rust": LIBRDKAFKA_BUILD}


class Result(NamedTuple):
    status: str
    reason: str


def run(client, bootstrap, cases=CASES, replicas=1, env=None):
    """Returns the result of each case. A program that ends or hangs is started again for the remaining cases."""
    home, command = install(COMPAT / "clients" / client)
    results = {}
    while remaining := [case for case in cases if case not in results]:
        prefix = f"compat-{client}-{secrets.token_hex(5)}"
        with Process(client, env={"REPLICAS": replicas} | (env or {})) as program:
            errors = program.dir / "stderr.log"
            with errors.open("w") as stderr:
                program.spawn(command, [bootstrap, prefix], remaining, cwd=home, stderr=stderr, start_new_session=True)
            try:
                for case in remaining:
                    line = program.wait_for_log(rf"^(PASS|FAIL|SKIP) {case}(?: (.*))?\n", timeout=120)
                    results[case] = Result(*line.groups(""))
            except (AssertionError, TimeoutError) as error:
                results[case] = Result("FAIL", f"{error}\n{errors.read_text(errors='replace')[-3000:]}")
            finally:
                program.kill_group()
    return results
