"""Confluent's serializers for Python. tests/test_schema_registry.py describes the arguments, jobs and answers."""

import base64
import json
import sys

from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.json_format import MessageToDict, ParseDict

URL, GENERATED = sys.argv[1:]
HEADER = "__value_schema_id"
sys.path.append(GENERATED)
from order_pb2 import Order  # noqa: E402 - protoc has just generated it


def write(client, job):
    config = {"auto.register.schemas": not job["latest"], "use.latest.version": job["latest"]}
    if job["inHeader"]:
        config["schema.id.serializer"] = header_schema_id_serializer
    context = SerializationContext(job["topic"], MessageField.VALUE, {})
    if job["format"] == "PROTOBUF":
        data = ProtobufSerializer(Order, client, config)(ParseDict(job["value"], Order()), context)
    else:
        kind = AvroSerializer if job["format"] == "AVRO" else JSONSerializer
        schema = None if job["latest"] else Schema.from_dict(job["schema"])
        data = kind(schema_registry_client=client, schema_str=schema, conf=config)(job["value"], context)
    header = context.headers.get(HEADER, b"")
    return {"data": base64.b64encode(data).decode(), "header": base64.b64encode(header).decode()}


def read(client, job):
    headers = {HEADER: base64.b64decode(job["header"])} if job["header"] else {}
    record = base64.b64decode(job["data"]), SerializationContext(job["topic"], MessageField.VALUE, headers)
    if job["format"] == "PROTOBUF":
        return MessageToDict(ProtobufDeserializer(Order, schema_registry_client=client)(*record))
    kind = AvroDeserializer if job["format"] == "AVRO" else JSONDeserializer
    return kind(schema_registry_client=client, schema_str=None)(*record)


for job in json.load(sys.stdin):
    try:
        answer = (read if "data" in job else write)(SchemaRegistryClient({"url": URL}), job)
    except Exception as error:
        answer = {"error": repr(error), "status": getattr(error, "http_status_code", None)}
    print(json.dumps(answer))
