"""Record batches, as they are in requests, responses and log segments."""

import collections
import struct
import time

import google_crc32c

from .wire import Reader, signed_varint

TRANSACTIONAL = 16
CONTROL = 32
HEADER = struct.Struct(">qiibIhiqqqhii")
FIELDS = """base_offset length leader_epoch magic crc attributes last_offset_delta base_timestamp max_timestamp
    producer_id producer_epoch base_sequence count"""


class Batch(collections.namedtuple("Batch", FIELDS + " position bytes")):
    @property
    def last_offset(self):
        return self.base_offset + self.last_offset_delta

    def is_intact(self):
        return self.magic == 2 and self.crc == google_crc32c.value(self.bytes[21:])

    def records(self):
        """Yields the offset, key and value of each record. The batch must not be compressed."""
        body = Reader(self.bytes[HEADER.size :])
        for _ in range(self.count):
            record = Reader(body.read(body.signed_varint())[1:])
            record.signed_varint()  # the timestamp
            offset = self.base_offset + record.signed_varint()
            key = record.nullable_bytes(record.signed_varint())
            yield offset, key, record.nullable_bytes(record.signed_varint())


def decode_batches(data):
    """Yields the complete batches at the start of these bytes."""
    position = 0
    while position + HEADER.size <= len(data or b""):
        header = HEADER.unpack_from(data, position)
        end = position + 12 + header[1]
        if not position + HEADER.size <= end <= len(data):
            return
        yield Batch(*header, position, data[position:end])
        position = end


def encode_batch(records, producer_id=-1, epoch=-1, sequence=-1, is_transactional=False):
    """An uncompressed batch of these pairs of key and value."""

    def sized(data):
        return signed_varint(-1) if data is None else signed_varint(len(data)) + data

    now = int(time.time() * 1000)
    attributes = TRANSACTIONAL if is_transactional else 0
    body = struct.pack(">hiqqqhii", attributes, len(records) - 1, now, now, producer_id, epoch, sequence, len(records))
    for delta, (key, value) in enumerate(records):
        body += sized(b"\0\0" + signed_varint(delta) + sized(key) + sized(value) + b"\0")
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, google_crc32c.value(body)) + body
