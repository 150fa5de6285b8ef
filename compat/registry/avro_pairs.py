"""Compares the registry with Avro's Java library, on the pairs of schemas that AvroPairs.java generates."""
import json, os, pathlib, subprocess

from node import KAFKA

PAIRS = 1000
JAVA = pathlib.Path(os.environ["JAVA_HOME"], "bin/java") if os.environ.get("JAVA_HOME") else "java"


def setup():
    """Returns the class path."""
    return subprocess.check_output([KAFKA, "avro"], text=True).strip()


def run(broker, options):
    source = pathlib.Path(__file__).with_name("AvroPairs.java")
    lines = subprocess.check_output([JAVA, "-XX:TieredStopAtLevel=1", "-Dslf4j.internal.verbosity=ERROR",
                                     "-cp", setup(), source, str(options.seed), str(PAIRS)]).splitlines()
    assert len(lines) == PAIRS
    texts, verdicts = [], []
    for number, pair in enumerate(map(json.loads, lines)):
        versions = f"/subjects/pair-{number}/versions"
        stored = broker.post(versions, {"schema": pair["writer"]})
        if stored.get("schema") != pair["writerText"]:
            texts.append(f"pair {number}: {stored}, but Java prints {pair['writerText']}")
        # The default level is BACKWARD, where the new schema is the reader.
        verdict = broker.post(f"/compatibility{versions}/latest?verbose=true", {"schema": pair["reader"]})
        if verdict.get("is_compatible") != pair["compatible"]:
            verdicts.append(f"pair {number}: {verdict} for reader {pair['reader']} and writer {pair['writer']}")
    for what, wrong in ("texts", texts), ("verdicts", verdicts):
        broker.check(not wrong, f"{len(wrong)} {what} differ with seed {options.seed}; the shortest",
                     min(wrong, key=len, default=""))
