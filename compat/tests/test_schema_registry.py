"""The schema registry with Confluent's serializers in three languages, and against Avro's Java library.

A program in clients/registry/ is started as `PROGRAM URL DIRECTORY`, where the directory has the output of protoc. It
reads a JSON list of jobs, and prints one line for each. Each job gets a new client, so that no cache hides the
registry. Bytes are in base64.

  write   {format, topic, value, schema, latest, inHeader} -> {data, header}
  read    {format, topic, data, header}                    -> the value
  a job that fails                                         -> {error, status}
"""

import contextlib
import itertools
import json
import re
from base64 import b64decode, b64encode

import pytest
import requests
from confluent_kafka import Consumer, Producer, TopicPartition

from harness import COMPAT, Node, ottla, run
from harness.install import install
from harness.kafka import avro_jars, compile_java, jdk
from support import require
from support.page_api import post_to_page, search_answers

SOURCES = COMPAT / "clients/registry"
SCHEMAS = SOURCES / "schemas"
# Python is first, because the others use schemas that it registers.
LANGUAGES = ["python", "go", "node"]
HEADER = "__value_schema_id"
# For each format, a schema that an order cannot follow.
INCOMPATIBLE = {
    "AVRO": '{"type": "record", "name": "shop.Order", "fields": [{"name": "note", "type": "int"}]}',
    "PROTOBUF": 'syntax = "proto3"; package shop; message Order { int32 note = 1; }',
    "JSON": '{"type": "object", "properties": {"note": {"type": "integer"}}}',
}
PROTOBUF_FIELDS = {
    "placedAt": "2024-02-29T12:00:00.250Z",
    "itemCounts": {"tea": "2", "rice": "9007199254740993"},
    "card": {"holder": "Ottla"},
    "discount": 0,
    "states": ["NEW", "PAID"],
}
# Only the serializers for Protobuf register referenced schemas themselves. These are the others' files and subjects.
REFERENCES = {"AVRO": ("avsc", "common.Money"), "JSON": ("json", "money.json")}


@pytest.mark.parametrize("language", LANGUAGES)
def test_serializer_is_refused_an_incompatible_schema(run_jobs, language):
    answers = run_jobs(language, [write_job(language, kind, f"incompatible-{kind}") for kind in INCOMPATIBLE])
    assert [answer.get("status") for answer in answers] == [409] * len(INCOMPATIBLE), answers


@pytest.mark.parametrize("language", LANGUAGES)
def test_deserializer_reads_the_records_of_all_languages(broker, run_jobs, written, language):
    assert run_jobs(language, read_jobs(broker, written)) == [job["value"] for job in written.values()]


@pytest.mark.parametrize("language", LANGUAGES)
def test_deserializer_reads_the_records_of_console_producer_and_page(broker, run_jobs, typed, language):
    assert run_jobs(language, read_jobs(broker, typed)) == [job["value"] for job in typed.values()]


@pytest.mark.parametrize("kind", INCOMPATIBLE)
def test_wrong_value_is_refused_with_its_field(broker, run_jobs, kind):
    job = write_job("python", kind, f"wrong-{kind}")
    assert "data" in run_jobs("python", [job])[0]
    topic = job["topic"]
    broker.create_topic(topic)
    right, wrong = json.dumps(job["value"]), json.dumps(job["value"] | {"total": {"currency": "€", "cents": "many"}})

    result = console_producer(broker, topic, [f"a\t{right}", f"b\t{wrong}", f"c\t{right}"], **choice_of_message(kind))
    assert result.returncode == 1 and re.search(r"(?i)line 2\b.*total\.cents", result.stderr), result.stderr
    response = produce_on_page(broker, topic, "d", wrong, **choice_of_message(kind))
    assert response.status_code == 400 and "total.cents" in response.text, response.text
    assert broker.tool("get-offsets --topic", topic) == f"{topic}:0:1\n"


def test_keys_and_earlier_versions_have_their_own_schemas(broker):
    def register(subject, schema):
        return b"\0" + post(broker, f"/subjects/{subject}/versions", schema=schema)["id"].to_bytes(4)

    key = register("counts-key", '"string"') + b"\x02k"
    old = register("counts-value", '"int"') + b"\x0e"
    new = register("counts-value", '["null", "int"]') + b"\x02\x0e"
    broker.create_topic("counts")
    for properties in {}, {"schema.version": 1}:
        assert console_producer(broker, "counts", ['"k"\t7'], **properties).returncode == 0
    assert console_producer(broker, "counts", ['"k"\t"k"'], subject="counts-key").returncode == 0
    form = {"topic": "counts", "key": '"k"', "value": "7"}
    schemas = {"keySchema": {"subject": "counts-key"}, "valueSchema": {"subject": "counts-value", "version": 1}}
    assert post_to_page(broker, "produce", **form, **schemas).ok
    # Text without a schema is written only on request.
    assert post_to_page(broker, "produce", **form).status_code == 409
    assert post_to_page(broker, "produce", **form, plain=True).ok
    records = [(message.key(), message.value()) for message in consume(broker, ["counts"], 5)]
    assert records == [(key, new), (key, old), (key, key), (key, old), (b'"k"', b"7")]


@pytest.mark.parametrize("kind", INCOMPATIBLE)
def test_search_decodes_the_records_of_all_languages(broker, written, kind):
    topic, field = f"orders-{kind}", "total.cents=-250"
    expected = {key: job["value"] for key, job in written.items() if job["topic"] == topic}
    output = broker.tool("search --schema-registry", registry_url(broker), "--topic", topic, "--field", field)
    answers = search_answers(broker, topic=topic, field=field, lines=True)
    for lines in output.splitlines(), [line for answer in answers for line in answer["lines"]]:
        assert {found["key"]: found["value"] for found in map(json.loads, lines)} == expected


def test_console_consumer_decodes_the_records_of_all_languages(broker, written):
    options = f"--include orders-.* --from-beginning --max-messages {len(written)} --formatter-property print.key=true"
    output = broker.tool("console-consumer --schema-registry", registry_url(broker), options)
    records = (line.split("\t", 1) for line in output.splitlines() if "\t" in line)
    assert {key: json.loads(value) for key, value in records} == {key: job["value"] for key, job in written.items()}


@pytest.mark.needs("javac", "mvn")
def test_random_avro_schemas_get_the_text_and_verdict_of_the_java_library(broker, first_seed, scale):
    count = scale(250, 1000)
    class_path = compile_java(avro_jars(), SOURCES / "AvroPairs.java")
    output = run(jdk("java"), "-cp", [class_path], "AvroPairs", first_seed, count, text=False).stdout
    pairs = [json.loads(line) for line in output.splitlines()]
    assert len(pairs) == count
    # The shortest pair that fails is the easiest to understand.
    for number, pair in enumerate(sorted(pairs, key=lambda pair: len(str(pair)))):
        versions = f"/subjects/pair-{number}/versions"
        assert post(broker, versions, schema=pair["writer"])["schema"] == pair["writerText"]
        # The default level is BACKWARD, where the new schema is the reader.
        verdict = post(broker, f"/compatibility{versions}/latest?verbose=true", schema=pair["reader"])
        assert verdict["is_compatible"] == pair["compatible"], f"{verdict} for {pair}"


@pytest.fixture(scope="module")
def broker():
    with Node(flags="--memory --port $port --http 127.0.0.1:0 --schema-registry 127.0.0.1:$second_port") as node:
        node.wait_for_log(registry_url(node))
        yield node


@pytest.fixture(scope="module")
def run_jobs(broker):
    """Registers what the jobs build on. `run_jobs(language, jobs)` returns their answers."""
    require("go", "npm")
    programs = {language: install(SOURCES / language, f"registry-{language}") for language in LANGUAGES}
    protoc = [programs["python"][0] / ".venv/bin/python", "-m", "grpc_tools.protoc", f"-I{SCHEMAS}"]
    outputs = "--python_out=. --descriptor_set_out=descriptors --include_imports"
    run(protoc, outputs, "order.proto common/money.proto", cwd=broker.dir)
    for kind, schema in INCOMPATIBLE.items():
        assert "id" in post(broker, f"/subjects/incompatible-{kind}-value/versions", schemaType=kind, schema=schema)
    for kind, (suffix, subject) in REFERENCES.items():
        schema = (SCHEMAS / f"common/money.{suffix}").read_text()
        assert "id" in post(broker, f"/subjects/{subject}/versions", schemaType=kind, schema=schema)

    def run_jobs(language, jobs):
        home, command = programs[language]
        result = run(command, registry_url(broker), broker.dir, cwd=home, input=json.dumps(jobs), timeout=180)
        return [json.loads(line) for line in result.stdout.splitlines()]

    return run_jobs


@pytest.fixture(scope="module")
def written(broker, run_jobs):
    """Produces a record with each serializer in each of its modes. Returns the jobs by the keys of their records."""
    producer = Producer(broker.client_config())
    written = {}
    for language in LANGUAGES:
        jobs = []
        for kind, latest, in_header in itertools.product(INCOMPATIBLE, (False, True), (False, True)):
            # Go and JavaScript derive these schemas from the value, so they do not fit the shared subject.
            is_derived = not latest and language != "python" and kind != "PROTOBUF"
            topic = f"orders-{kind}-{language}" if is_derived else f"orders-{kind}"
            jobs.append(write_job(language, kind, topic, latest, in_header))
        for job, answer in zip(jobs, run_jobs(language, jobs), strict=True):
            key = job["value"]["note"]
            assert "data" in answer and bool(answer.get("header")) == job["inHeader"], key
            headers = {HEADER: b64decode(answer["header"])} if job["inHeader"] else {}
            producer.produce(job["topic"], b64decode(answer["data"]), key, partition=0, headers=headers)
            written[key] = job
    assert producer.flush(60) == 0
    return written


@pytest.fixture(scope="module")
def typed(broker, run_jobs):
    """Like `written`, but the console producer and the page encode the values."""
    jobs = [write_job("python", kind, f"typed-{kind}") for kind in INCOMPATIBLE]
    assert all("data" in answer for answer in run_jobs("python", jobs)), "the serializer registers the schemas"
    typed = {}
    for job in jobs:
        kind, topic, value = job["format"], job["topic"], json.dumps(job["value"])
        broker.create_topic(topic)
        result = console_producer(broker, topic, [f"console {kind}\t{value}"], **choice_of_message(kind))
        assert result.returncode == 0, result.stderr
        response = produce_on_page(broker, topic, f"page {kind}", value, **choice_of_message(kind))
        assert response.ok, response.text
        typed |= {f"console {kind}": job, f"page {kind}": job}
    return typed


def console_producer(broker, topic, lines, **of_value):
    properties = ["parse.key=true", *(f"value.{name}={value}" for name, value in of_value.items())]
    options = [f"--reader-property={pair}" for pair in properties]
    command = broker.with_bootstrap("console-producer --topic", topic, "--schema-registry", registry_url(broker))
    return run(ottla(), command, options, input="".join(f"{line}\n" for line in lines), check=False, timeout=60)


def produce_on_page(broker, topic, key, value, **of_value):
    schema = {"subject": f"{topic}-value"} | of_value
    return post_to_page(broker, "produce", topic=topic, key=key, value=value, valueSchema=schema)


def choice_of_message(kind):
    return {"message": "shop.Order"} if kind == "PROTOBUF" else {}


def consume(broker, topics, count):
    config = broker.client_config({"group.id": "readers", "enable.auto.commit": False})
    with contextlib.closing(Consumer(config)) as consumer:
        consumer.assign([TopicPartition(topic, 0, 0) for topic in topics])
        return consumer.consume(count, 60)


def write_job(language, kind, topic, latest=False, in_header=False):
    value = {"note": f"{language} → {topic} ({latest=}, {in_header=})", "total": {"currency": "€", "cents": -250}}
    if kind == "PROTOBUF":
        value |= PROTOBUF_FIELDS
        schema = None
    else:
        suffix, subject = REFERENCES[kind]
        references = [{"name": subject, "subject": subject, "version": 1}]
        schema = {"schemaType": kind, "schema": (SCHEMAS / f"order.{suffix}").read_text(), "references": references}
    return {"format": kind, "topic": topic, "schema": schema, "latest": latest, "inHeader": in_header, "value": value}


def read_jobs(broker, written):
    topics = {job["topic"] for job in written.values()}
    messages = {message.key().decode(): message for message in consume(broker, topics, len(written))}
    assert messages.keys() == written.keys()
    return [read_job(job["format"], messages[key]) for key, job in written.items()]


def read_job(kind, message):
    header = b64encode(dict(message.headers() or []).get(HEADER, b"")).decode()
    return {"format": kind, "topic": message.topic(), "data": b64encode(message.value()).decode(), "header": header}


def registry_url(broker):
    return f"http://127.0.0.1:{broker.second_port}"


def post(broker, path, **body):
    response = requests.post(registry_url(broker) + path, json=body, timeout=60)
    assert response.ok, f"{response.text} for {body}"
    return response.json()
