"""Confluent's serializers for Python, for tests/test_logical_types.py. Arguments: URL TOPIC SCHEMA VALUE DATA.

It fails unless DATA, in hex, is read as VALUE. It prints its own data for VALUE. Without a SCHEMA, the value is the
Protobuf message in the working directory.
"""

import datetime
import decimal
import json
import sys
import uuid

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.json_format import Parse

CONVERSIONS = {
    "decimal": decimal.Decimal,
    "uuid": uuid.UUID,
    "date": datetime.date.fromisoformat,
    "time": datetime.time.fromisoformat,
    "timestamp": datetime.datetime.fromisoformat,
    "local": datetime.datetime.fromisoformat,
}

url, topic, schema, text, data = sys.argv[1:]
registry, context = SchemaRegistryClient({"url": url}), SerializationContext(topic, MessageField.VALUE)
if schema:
    given = json.loads(text, parse_float=decimal.Decimal)
    kinds = {field["name"]: field["type"]["logicalType"].split("-")[0] for field in json.loads(schema)["fields"]}
    value = {name: CONVERSIONS[kind](given[name]) for name, kind in kinds.items()}
    serializer, deserializer = AvroSerializer(registry, schema), AvroDeserializer(registry)
else:
    sys.path.append("")
    from known_pb2 import Known

    value = Parse(text, Known())
    serializer, deserializer = ProtobufSerializer(Known, registry), ProtobufDeserializer(Known)
read = deserializer(bytes.fromhex(data), context)
assert read == value, f"{read} instead of {value}"
print(serializer(value, context).hex())
