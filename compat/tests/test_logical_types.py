"""Avro's logical types and Protobuf's well-known types, between Ottla's tools and the libraries of Java and Python.

Confluent's serializer for Java is not in Maven Central. It leaves logical types to Avro's library, which runs here.
"""

import itertools
import json

import pytest
from confluent_kafka import Producer

from harness import COMPAT, Node, ottla, run
from harness.install import install
from harness.kafka import avro_jars, compile_java, jdk
from support.page import register
from support.page_api import post_to_page, search_answers

pytestmark = pytest.mark.needs("kcat")

SOURCES = COMPAT / "clients/registry"
UUIDS = ['"123e4567-e89b-12d3-a456-426614174000"', '"ffffffff-ffff-ffff-ffff-ffffffffffff"']
TOPICS = (f"t{number}" for number in itertools.count())


def logical(base, name, /, **more):
    return {"type": base, "logicalType": name, **more}


def moments(fraction, zone):
    return [f'"2024-02-29T12:00:00.{fraction}{zone}"', f'"1969-12-31T23:59:59{zone}"']


# Each field has its type, and two values as Ottla shows them.
FIELDS = {
    "amount": (logical("bytes", "decimal", precision=10, scale=2), ["42.49", "-12.50"]),
    "count": (logical("bytes", "decimal", precision=5), ["128", "0"]),
    "long": (
        logical("fixed", "decimal", name="Long", size=16, precision=38, scale=9),
        ["12345678901234567890123456789.123456789", "-0.000000001"],
    ),
    "id": (logical("string", "uuid"), UUIDS),
    "day": (logical("int", "date"), ['"9999-12-31"', '"0001-01-01"']),
    "clock_ms": (logical("int", "time-millis"), ['"23:59:59.999"', '"00:00:00"']),
    "clock_us": (logical("long", "time-micros"), ['"12:00:00.000001"', '"12:00:00.250"']),
    "at_ms": (logical("long", "timestamp-millis"), moments("250", "Z")),
    "at_us": (logical("long", "timestamp-micros"), moments("000250", "Z")),
    "local_ms": (logical("long", "local-timestamp-millis"), moments("250", "")),
    "local_us": (logical("long", "local-timestamp-micros"), moments("000250", "")),
}
# Python's library gives these as their underlying types.
ONLY_IN_JAVA = {
    "any_scale": (logical("bytes", "big-decimal"), ["1.50", "-123456789012345678901234567890.123"]),
    "raw_id": (logical("fixed", "uuid", name="Id", size=16), UUIDS),
    "period": (
        logical("fixed", "duration", name="Period", size=12),
        ['{"months":1,"days":2,"milliseconds":3}', '{"months":0,"days":0,"milliseconds":4294967295}'],
    ),
    "at_ns": (logical("long", "timestamp-nanos"), moments("000000250", "Z")),
    "local_ns": (logical("long", "local-timestamp-nanos"), moments("000000250", "")),
}
WELL_KNOWN = {
    "Timestamp": "1969-12-31T23:59:59.000000250Z",
    "Duration": "-1.500s",
    "FieldMask": "placedAt,total.cents",
    "Struct": {"list": [1.5, None, "x", {"yes": True}]},
    "Value": "text",
    "ListValue": [False],
    "Any": {"@type": "type.googleapis.com/google.protobuf.Duration", "value": "2s"},
    "Empty": {},
    "DoubleValue": 0.1,
    "FloatValue": 0.5,
    "Int64Value": "-9007199254740993",
    "UInt64Value": "18446744073709551615",
    "Int32Value": 0,
    "UInt32Value": 4294967295,
    "BoolValue": False,
    "StringValue": "",
    "BytesValue": "/wA=",
}


@pytest.fixture(scope="module")
def broker():
    with Node(flags="--memory --port $port --http 127.0.0.1:0 --schema-registry 127.0.0.1:$second_port") as node:
        node.registry = node.wait_for_log(r"The schema registry is at (\S+)\s")[1]
        yield node


@pytest.fixture(scope="module")
def python():
    return install(SOURCES / "python", "registry-python")[0] / ".venv/bin/python"


@pytest.mark.parametrize("row", [0, 1])
def test_avro_agrees_with_confluents_serializers_for_python(broker, python, row):
    schema, text = avro(FIELDS, row)
    topic = new_topic(broker, "AVRO", schema)
    for data in typed(broker, topic, text):
        arguments = [broker.registry, topic, json.dumps(schema), text, data.hex()]
        theirs = run(python, SOURCES / "logical_types.py", arguments, env={"TZ": "UTC"}).stdout
    assert shown(broker, topic, bytes.fromhex(theirs)) == {text}


@pytest.mark.needs("javac", "mvn")
@pytest.mark.parametrize("row", [0, 1])
def test_avro_agrees_with_the_library_for_java(broker, row):
    schema, text = avro(FIELDS | ONLY_IN_JAVA, row)
    topic = new_topic(broker, "AVRO", schema)
    java = [jdk("java"), "-cp", compile_java(avro_jars(), SOURCES / "LogicalTypes.java"), "LogicalTypes"]
    for data in typed(broker, topic, text):
        theirs = run(java, [json.dumps(schema), text, data[5:].hex()]).stdout
    assert shown(broker, topic, data[:5] + bytes.fromhex(theirs)) == {text}


def test_well_known_types_agree_with_confluents_serializers_for_python(broker, python, tmp_path):
    files = ["timestamp", "duration", "field_mask", "struct", "any", "empty", "wrappers"]
    imports = "".join(f'import "google/protobuf/{file}.proto";' for file in files)
    fields = "".join(f"google.protobuf.{name} a{name} = {number};" for number, name in enumerate(WELL_KNOWN, 1))
    schema = f'syntax = "proto3"; {imports} message Known {{ {fields} }}'
    (tmp_path / "known.proto").write_text(schema)
    run(python, "-m grpc_tools.protoc -I. --python_out=. known.proto", cwd=tmp_path)
    value = {f"a{name}": value for name, value in WELL_KNOWN.items()}
    topic = new_topic(broker, "PROTOBUF", schema)
    for data in typed(broker, topic, json.dumps(value)):
        arguments = [broker.registry, topic, "", json.dumps(value), data.hex()]
        theirs = run(python, SOURCES / "logical_types.py", arguments, cwd=tmp_path).stdout
    assert [json.loads(text) for text in shown(broker, topic, bytes.fromhex(theirs))] == [value]
    assert broker.tool("search --schema-registry", broker.registry, "--topic", topic, "--field aDuration=-1.500s")


def test_search_finds_logical_types_in_any_spelling_and_with_all_digits(broker):
    topic = new_topic(broker, "AVRO", avro(FIELDS, 0)[0])
    for row in 0, 1:
        assert produce(broker, topic, avro(FIELDS, row)[1]).returncode == 0
    for field, count in [
        ("amount=42.49", 1),
        ("amount=-12.5", 1),
        ("long=12345678901234567890123456789.123456789", 1),
        ("long=12345678901234567890123456789.123456788", 0),
        ("day=9999-12-31", 1),
        ("at_ms=2024-02-29T13:00:00.25+01:00", 1),
    ]:
        found = broker.tool(
            "search --schema-registry", broker.registry, "--topic", topic, "--field", field, check=False
        )
        on_page = [
            message for answer in search_answers(broker, topic=topic, field=field) for message in answer["messages"]
        ]
        assert found.count('"offset"') == len(on_page) == count, field


@pytest.mark.parametrize(("name", "wrong"), [("amount", "1.005"), ("id", '"not-a-uuid"'), ("at_ms", '"2024-02-29"')])
def test_value_that_does_not_fit_is_refused_with_its_field(broker, name, wrong):
    schema, text = avro({name: (FIELDS[name][0], [wrong])}, 0)
    topic = new_topic(broker, "AVRO", schema)
    result, response = produce(broker, topic, text), produce_on_page(broker, topic, text)
    assert (result.returncode, response.status_code) == (1, 400)
    assert f"{name}: expected" in result.stderr and f"{name}: expected" in response.text
    assert not broker.consume(topic)


def avro(fields, row):
    """The schema of a record with these fields, and one value of it as JSON."""
    schema = {
        "type": "record",
        "name": "R",
        "fields": [{"name": name, "type": kind} for name, (kind, _) in fields.items()],
    }
    return schema, "{" + ",".join(f'"{name}":{values[row]}' for name, (_, values) in fields.items()) + "}"


def new_topic(broker, kind, schema):
    topic = next(TOPICS)
    broker.create_topic(topic)
    register(broker.second_port, f"{topic}-value", kind, schema)
    return topic


def produce(broker, topic, text):
    command = broker.with_bootstrap("console-producer --topic", topic, "--schema-registry", broker.registry)
    return run(ottla(), command, input=text, check=False)


def produce_on_page(broker, topic, text):
    return post_to_page(broker, "produce", topic=topic, value=text, valueSchema={"subject": f"{topic}-value"})


def typed(broker, topic, text):
    """The data that the console producer and the page write for this JSON."""
    result, response = produce(broker, topic, text), produce_on_page(broker, topic, text)
    assert result.returncode == 0 and response.ok, result.stderr + response.text
    kcat = f"kcat -C -e -q -X fetch.wait.max.ms=5 -b {broker.bootstrap} -t {topic}"
    both = run(kcat, ["-f", "%s<end>"], text=False).stdout.split(b"<end>")[:-1]
    assert len(both) == 2
    return set(both)


def shown(broker, topic, data):
    """The JSON that the console consumer and the page show for this data, as the third record of the topic."""
    producer = Producer(broker.client_config())
    producer.produce(topic, data)
    assert producer.flush(60) == 0
    options = f"--topic {topic} --partition 0 --offset 2 --max-messages 1"
    [answer] = search_answers(broker, topic=topic)
    printed = broker.tool("console-consumer --schema-registry", broker.registry, options)
    return {printed.strip(), answer["messages"][2]["value"]}
