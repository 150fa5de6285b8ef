"""Avro serializers that live as long as this process, for tests/test_resets.py. The argument is the registry's URL.

write NAME FIELD   the serializer of this name writes {FIELD: 7}; answers in hex
read HEX           a new deserializer answers with the value, or with the registry's status
"""

import functools
import json
import sys

from confluent_kafka.schema_registry import SchemaRegistryClient, SchemaRegistryError
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

CONTEXT = SerializationContext("orders", MessageField.VALUE)


def registry():
    return SchemaRegistryClient({"url": sys.argv[1]})


@functools.cache
def serializer(_name, field):
    schema = {"type": "record", "name": "Order", "fields": [{"name": field, "type": "int", "default": 0}]}
    return AvroSerializer(registry(), json.dumps(schema))


def write(name, field):
    return serializer(name, field)({field: 7}, CONTEXT).hex()


def read(data):
    try:
        return json.dumps(AvroDeserializer(registry())(bytes.fromhex(data), CONTEXT))
    except SchemaRegistryError as error:
        return error.http_status_code


for line in sys.stdin:
    command, *words = line.split()
    print("==", {"write": write, "read": read}[command](*words), flush=True)
