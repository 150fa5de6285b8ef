"""Confluent's serializers in three languages exchange records. This module carries their bytes through topics.

A program is started as 'PROGRAM URL FOLDER', where the folder has the output of protoc. It reads a JSON list of jobs,
and prints one line for each. Each job gets a new client, so that no cache hides the registry. Bytes are in base64.

  write   {format, topic, value, schema, latest, inHeader} -> {data, header}
  read    {format, topic, data, header}                    -> the value
  a job that fails                                         -> {error, status}
"""
import contextlib, itertools, json, pathlib, subprocess, sys
from base64 import b64decode, b64encode

from installing import install

HERE = pathlib.Path(__file__).resolve().parent
SCHEMAS = HERE / "schemas"
HEADER = "__value_schema_id"
# For each format, a schema that an order cannot follow.
INCOMPATIBLE = {
    "AVRO": '{"type": "record", "name": "shop.Order", "fields": [{"name": "note", "type": "int"}]}',
    "PROTOBUF": 'syntax = "proto3"; package shop; message Order { int32 note = 1; }',
    "JSON": '{"type": "object", "properties": {"note": {"type": "integer"}}}',
}
PROTOBUF_FIELDS = {"placedAt": "2024-02-29T12:00:00.250Z", "itemCounts": {"tea": "2", "rice": "9007199254740993"},
                   "card": {"holder": "Ottla"}, "discount": 0, "states": ["NEW", "PAID"]}


def setup():
    # Python is first, because the others use schemas that it registers.
    return {language: install(HERE / language, f"registry-{language}") for language in ("python", "go", "node")}


def run(broker, _options):
    programs, schemas, written = setup(), prepare(broker), {}
    for language, program in programs.items():
        for job, answer in call(broker, program, list(write_jobs(language, schemas))):
            note = job["value"]["note"]
            if job["topic"].startswith("incompatible"):
                broker.check(answer.get("status") == 409, f"{note} is refused", answer)
                continue
            broker.check("data" in answer and bool(answer.get("header")) == job["inHeader"], note, answer)
            if "data" in answer:
                written[note] = job | answer
    produce(broker, written)
    consumed = list(consume(broker, written))
    for language, program in programs.items():
        for job, answer in call(broker, program, consumed):
            broker.check(answer == written[job["key"]]["value"], f"{language} reads {job['key']}", answer)
    check_console_consumer(broker, written)


def prepare(broker):
    """Runs protoc and registers what the jobs build on. Returns the schemas of an order in Avro and JSON Schema."""
    def register(subject, kind, text):
        answer = broker.post(f"/subjects/{subject}/versions", {"schemaType": kind, "schema": text})
        assert "id" in answer, answer

    subprocess.run([sys.executable, "-m", "grpc_tools.protoc", f"-I{SCHEMAS}", f"--python_out={broker.folder}",
                    f"--descriptor_set_out={broker.folder}/descriptors", "--include_imports",
                    "order.proto", "common/money.proto"], check=True)
    for kind, text in INCOMPATIBLE.items():
        register(f"incompatible-{kind}-value", kind, text)
    # Only the serializers for Protobuf register referenced schemas themselves.
    schemas = {}
    for kind, suffix, name in ("AVRO", "avsc", "common.Money"), ("JSON", "json", "money.json"):
        register(name, kind, (SCHEMAS / f"common/money.{suffix}").read_text())
        schemas[kind] = {"schemaType": kind, "schema": (SCHEMAS / f"order.{suffix}").read_text(),
                         "references": [{"name": name, "subject": name, "version": 1}]}
    return schemas


def write_jobs(language, schemas):
    def job(kind, topic, latest=False, in_header=False):
        value = {"note": f"{language} → {topic} ({latest=}, {in_header=})", "total": {"currency": "€", "cents": -250}}
        return {"format": kind, "topic": topic, "schema": schemas.get(kind), "latest": latest, "inHeader": in_header,
                "value": value | PROTOBUF_FIELDS if kind == "PROTOBUF" else value}

    for kind in INCOMPATIBLE:
        yield job(kind, f"incompatible-{kind}")
        for latest, in_header in itertools.product((False, True), repeat=2):
            # Go and JavaScript derive these schemas from the value, so they do not fit the shared subject.
            derived = not latest and language != "python" and kind != "PROTOBUF"
            yield job(kind, f"orders-{kind}-{language}" if derived else f"orders-{kind}", latest, in_header)


def call(broker, program, jobs):
    """Returns each job with its answer."""
    home, start = program
    output = subprocess.check_output([*start, broker.url, broker.folder], cwd=home, input=json.dumps(jobs).encode(),
                                     timeout=180)
    return zip(jobs, map(json.loads, output.splitlines()), strict=True)


def produce(broker, written):
    from confluent_kafka import Producer  # Not available before setup().
    producer = Producer({"bootstrap.servers": broker.bootstrap})
    for key, record in written.items():
        headers = {HEADER: b64decode(record["header"])} if record.get("header") else {}
        producer.produce(record["topic"], b64decode(record["data"]), key, partition=0, headers=headers)
    assert producer.flush(60) == 0, "records are not acknowledged"


def consume(broker, written):
    """Yields a read job for each record in the topics."""
    from confluent_kafka import Consumer, TopicPartition
    config = {"bootstrap.servers": broker.bootstrap, "group.id": "readers", "enable.auto.commit": False}
    with contextlib.closing(Consumer(config)) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0) for topic in {record["topic"] for record in written.values()}])
        messages = consumer.consume(len(written), 60)
    assert sorted(message.key().decode() for message in messages) == sorted(written)
    for message in messages:
        key, header = message.key().decode(), dict(message.headers() or []).get(HEADER, b"")
        yield {"key": key, "format": written[key]["format"], "topic": message.topic(),
               "data": b64encode(message.value()).decode(), "header": b64encode(header).decode()}


def check_console_consumer(broker, written):
    output = subprocess.check_output([
        broker.ottla, "console-consumer", "--bootstrap-server", broker.bootstrap, "--schema-registry", broker.url,
        "--include", "orders-.*", "--from-beginning", "--max-messages", str(len(written)),
        "--formatter-property", "print.key=true"], timeout=60, encoding="utf-8", errors="replace")
    printed = dict(line.split("\t", 1) for line in output.splitlines() if "\t" in line)
    for key, record in written.items():
        value = printed.get(key, "")
        with contextlib.suppress(ValueError):
            value = json.loads(value)
        broker.check(value == record["value"], f"the console consumer prints {key}", repr(value))
