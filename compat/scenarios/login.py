"""Tests a login: login.py BOOTSTRAP prints 'let in' or 'refused'. CLIENT has more librdkafka configuration as JSON."""
import json, os, sys, time

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient

errors = []
admin = AdminClient({"bootstrap.servers": sys.argv[1], "log_level": 0, "error_cb": errors.append} | json.loads(os.environ["CLIENT"]))
until = time.monotonic() + 10
while time.monotonic() < until:
    try:
        admin.list_topics(timeout=1)
        sys.exit(print("let in"))
    except KafkaException:
        admin.poll(0)
    if any(error.code() == KafkaError._AUTHENTICATION for error in errors):
        sys.exit(print("refused"))
sys.exit(f"no answer within 10 seconds: {errors}")
