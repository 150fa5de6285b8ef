"""Starts nodes and clusters of Ottla and Apache Kafka, and talks to them. Tests and benchmarks share it.

What is imported here needs only the standard library, so that `compat/kafka` runs without a virtual environment.
"""

from .cluster import Cluster
from .kafka import KAFKA, Kafka, kafka_tool
from .network import Proxy, free_address, free_port
from .node import Node
from .paths import CACHE, COMPAT, PROGRAMS, ROOT, ottla
from .process import Process, Program, run
from .waiting import wait_for_value, wait_until
