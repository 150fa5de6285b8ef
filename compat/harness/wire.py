"""A minimal Kafka client, for tests that must control every request and every retry.

Requests are dictionaries with the field names of `crates/messages/definitions`, and responses have them as attributes.
Tagged fields are not sent, and are skipped in responses.
"""

import dataclasses
import io
import re
import socket
import struct
import types

from .paths import ROOT

NUMBERS = {"bool": ">?", "i8": ">b", "i16": ">h", "i32": ">i", "i64": ">q", "u16": ">H", "u32": ">I", "f64": ">d"}
FIELD = re.compile(r"(\w+): (\[\])?(\w+)(\?)?\S*(?: @(\S+))?( #\d+)?(?: = (.*))?")


def versions(text):
    first, _, last = (text or "0+").replace("+", "-999").partition("-")
    return range(0) if text == "none" else range(int(first), int(last or first) + 1)


@dataclasses.dataclass
class Field:
    name: str
    is_array: bool
    type: str
    is_nullable: bool
    versions: range
    default: str
    fields: list

    def default_value(self):
        if self.default == "null":
            return None
        if self.is_array:
            return []
        if self.type in NUMBERS:
            return self.default == "true" if self.type == "bool" else int(self.default or "0", 0)
        return {"string": "", "uuid": bytes(16), "bytes": b"", "records": b""}.get(self.type, {})


def read_schema():
    messages = {}
    for file in (ROOT / "crates/messages/definitions/api").glob("*.txt"):
        for line in filter(str.strip, file.read_text().splitlines()):
            tokens, depth = line.split(), (len(line) - len(line.lstrip())) // 2
            if tokens[0] == "message":
                structs, at_depth = {}, {1: []}
                messages[tokens[1]] = types.SimpleNamespace(
                    key=int(tokens[3]), flexible=versions(tokens[-1]), fields=at_depth[1]
                )
            elif tokens[0] == "struct":
                at_depth[depth + 1] = structs.setdefault(tokens[1], [])
            else:
                name, array, type, nullable, within, tag, default = FIELD.match(line.strip()).groups()
                at_depth[depth + 1] = structs.setdefault(type, [])
                if not tag:
                    at_depth[depth].append(
                        Field(name, bool(array), type, bool(nullable), versions(within), default, structs[type])
                    )
    return messages


MESSAGES = read_schema()


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def signed_varint(number):
    return varint(number << 1 ^ number >> 63)


class Reader(io.BytesIO):
    def number(self, format):
        return struct.unpack(format, self.read(struct.calcsize(format)))[0]

    def varint(self):
        byte = self.read(1)[0]
        return byte if byte < 128 else byte & 127 | self.varint() << 7

    def signed_varint(self):
        number = self.varint()
        return number >> 1 ^ -(number & 1)

    def nullable_bytes(self, length):
        return None if length < 0 else self.read(length)


class Codec:
    """Encodes and decodes the messages of one version of an API."""

    def __init__(self, version, is_flexible):
        self.version, self.is_flexible = version, is_flexible

    def encode(self, fields, values):
        unknown = values.keys() - {field.name for field in fields}
        assert not unknown, f"no such fields: {unknown}"
        parts = []
        for field in (field for field in fields if self.version in field.versions):
            value = values.get(field.name, field.default_value())
            if field.is_array:
                parts += [self.encode_length(value, ">i"), *(self.encode_value(field, item) for item in value or [])]
            else:
                parts.append(self.encode_value(field, value))
        return b"".join(parts) + b"\0" * self.is_flexible

    def encode_length(self, value, format):
        length = -1 if value is None else len(value)
        return varint(length + 1) if self.is_flexible else struct.pack(format, length)

    def encode_value(self, field, value):
        if field.type in NUMBERS:
            return struct.pack(NUMBERS[field.type], value)
        if field.type == "uuid":
            return value
        if field.type == "string":
            data = value and value.encode()
            return self.encode_length(data, ">h") + (data or b"")
        if field.type in ("bytes", "records"):
            return self.encode_length(value, ">i") + (value or b"")
        if field.is_nullable and not field.is_array:
            return b"\xff" if value is None else b"\1" + self.encode(field.fields, value)
        return self.encode(field.fields, value)

    def decode(self, fields, reader):
        values = {}
        for field in (field for field in fields if self.version in field.versions):
            if field.is_array:
                values[field.name] = [self.decode_value(field, reader) for _ in range(self.decode_length(reader, ">i"))]
            else:
                values[field.name] = self.decode_value(field, reader)
        self.skip_tagged_fields(reader)
        return types.SimpleNamespace(**values)

    def skip_tagged_fields(self, reader):
        for _ in range(reader.varint() if self.is_flexible else 0):
            reader.varint()
            reader.read(reader.varint())

    def decode_length(self, reader, format):
        return reader.varint() - 1 if self.is_flexible else reader.number(format)

    def decode_value(self, field, reader):
        if field.type in NUMBERS:
            return reader.number(NUMBERS[field.type])
        if field.type == "uuid":
            return reader.read(16)
        if field.type == "string":
            data = reader.nullable_bytes(self.decode_length(reader, ">h"))
            return data if data is None else data.decode()
        if field.type in ("bytes", "records"):
            return reader.nullable_bytes(self.decode_length(reader, ">i"))
        if field.is_nullable and not field.is_array and reader.number(">b") < 0:
            return None
        return self.decode(field.fields, reader)


def encode_request(api, version, client=b"wire", /, **fields):
    """A request with its length and its header."""
    request = MESSAGES[api + "Request"]
    codec = Codec(version, version in request.flexible)
    header = struct.pack(">hhih", request.key, version, 0, len(client)) + client + b"\0" * codec.is_flexible
    frame = header + codec.encode(request.fields, fields)
    return struct.pack(">i", len(frame)) + frame


class Connection:
    """A connection to HOST:PORT. `tls` is an `ssl.SSLContext`, and `source` an address of this machine."""

    def __init__(self, address, tls=None, timeout=60, client_id="wire", source=None):
        self.client_id = client_id.encode()
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout, source and (source, 0))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self.responses = self.socket.makefile("rb")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def call(self, api, version, /, **fields):
        """Sends a request, and returns its response: `call("Metadata", 9, topics=[{"name": "orders"}])`."""
        self.socket.sendall(encode_request(api, version, self.client_id, **fields))
        codec = Codec(version, version in MESSAGES[api + "Request"].flexible)
        reader = Reader(self.receive_frame()[4:])
        if api != "ApiVersions":
            codec.skip_tagged_fields(reader)
        return codec.decode(MESSAGES[api + "Response"].fields, reader)

    def receive_frame(self):
        return self.receive(int.from_bytes(self.receive(4), "big"))

    def receive(self, size):
        data = self.responses.read(size)
        if len(data) < size:
            raise ConnectionError("the broker has closed the connection")
        return data

    def close(self):
        self.responses.close()
        self.socket.close()
