"""Runs the real Apache Kafka from its Maven jars, as a reference for comparisons. Needs Maven and Java 25 or later.

usage: kafka broker start DIR [--port P] [--nodes N] [key=value ...]
                                       format DIR on first use, start every node that is not running, wait until all
                                       answer, and print their addresses
       kafka broker stop DIR [NODE]    stop all nodes, or one
       kafka broker status DIR         print the address and the pid of each node
       kafka node start DIR CLUSTER [format option ...]
                                       start one node of any role from DIR/server.properties, with this cluster id
       kafka node stop DIR
       kafka cmd [TOOL ARGS...]        run a tool (topics, kafka-topics.sh, ...), or list the tools
       kafka run CLASS|FILE.java ...   run a program with Kafka's class path
       kafka app CLASS|FILE.java ...   the same, with Kafka Streams and Connect's file connectors
       kafka fetch [apps]              download the jars, and print where they are
       kafka tier-plugin | avro        download LocalTieredStorage or Avro's library, and print the class path
env:   KAFKA_VERSION (3.9.1 to 4.4.0), JAVA_HOME, KAFKA_HEAP_OPTS, KAFKA_OPTS (more JVM options), LOG_LEVEL,
       FORMAT_OPTS (more options for `storage format`, such as "--release-version 4.0")
"""

import argparse
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from . import KAFKA, Cluster, Kafka, Node, run, wait_until
from .kafka import TOOLS, avro_jars
from .network import is_listening
from .node import READY, fetch_kafka
from .settings import read_properties

kafka = Kafka(os.environ.get("KAFKA_VERSION") or KAFKA.version)


def main(args):
    match args:
        case ["broker", "start", directory, *options]:
            if not Path(directory, "node-1").exists():
                format_cluster(Path(directory).resolve(), options)
            start_brokers(nodes_in(directory))
        case ["broker", "stop", directory, *id]:
            stop(nodes_in(directory, *id))
        case ["broker", "status", directory]:
            for node in nodes_in(directory):
                print(f"{node.dir.name} port={node.port} pid={pid_of(node) or '-'}")
        case ["node", "start", directory, cluster_id, *options]:
            node = node_in(directory)
            if not pid_of(node):
                run(kafka.tool("storage"), "format --ignore-formatted -t", cluster_id, "-c", node.config_file, options)
                detach(node).wait_for_log(READY, timeout=180)
        case ["node", "stop", directory]:
            stop([node_in(directory)])
        case ["cmd"]:
            print("\n".join(f"{name:29} {main_class}" for name, main_class in TOOLS.items()))
        case ["cmd", script, *rest] if (tool := script.removeprefix("kafka-").removesuffix(".sh")) in TOOLS:
            execute(kafka.tool(tool) + rest)
        case ["run" | "app" as mode, program, *rest]:
            execute(kafka.java(program, apps=mode == "app") + rest)
        case ["fetch", *apps]:
            if apps:
                kafka.app_jars()
            print(fetch_kafka(kafka).jars().removesuffix("/*"))
        case ["tier-plugin"]:
            print(kafka.tier_plugin())
        case ["avro"]:
            print(avro_jars())
        case ["-h" | "--help" | "help"]:
            print(__doc__)
        case _:
            sys.exit(__doc__)


def execute(command):
    os.execvp(command[0], command)


def format_cluster(directory, args):
    """The nodes are combined. The controllers' ports follow those for clients."""
    parser = argparse.ArgumentParser("kafka broker start DIR")
    parser.add_argument("--port", type=int, default=9092)
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("settings", nargs="*", type=lambda setting: setting.split("=", 1))
    options = parser.parse_intermixed_args(args)
    cluster = Cluster(["kafka"] * options.nodes, 0, dict(options.settings), kafka=kafka, dir=directory)
    for port, node in enumerate(cluster.nodes, options.port):
        node.port = port
        node.second_port = port + options.nodes
    cluster.configure_quorum()
    try:
        for node in cluster.nodes:
            node.format(os.environ.get("FORMAT_OPTS", ""))
    except BaseException:
        for node in cluster.nodes:  # The next start must format again.
            shutil.rmtree(node.dir)
        raise


def nodes_in(directory, id="*"):
    return [node_in(home) for home in sorted(Path(directory).glob(f"node-{id}"))]


def node_in(directory):
    """A node from its existing configuration. Its port is None if it has no listener named PLAINTEXT."""
    node = Node(kind="kafka", dir=Path(directory).resolve())
    listener = re.search(r"\bPLAINTEXT://127\.0\.0\.1:(\d+)", read_properties(node.config_file).get("listeners", ""))
    node.port = listener and int(listener[1])
    return node


def pid_of(node):
    """None unless the node runs. A stale pid file may name another process."""
    with contextlib.suppress(OSError):
        pid = int((node.dir / "pid").read_text())
        return pid if str(node.config_file) in Path(f"/proc/{pid}/cmdline").read_text().split("\0") else None


def detach(node):
    if node.port and is_listening(node.port):
        sys.exit(f"kafka: port {node.port} is taken")
    node.spawn(kafka.server(node.config_file), stdin=subprocess.DEVNULL, start_new_session=True)
    (node.dir / "pid").write_text(f"{node.popen.pid}\n")
    return node


def start_brokers(nodes):
    started = [detach(node) for node in nodes if not pid_of(node)]
    brokers = [node for node in nodes if node.port]

    def lists_all(broker):
        for node in started:
            node.assert_running()
        return (metadata := broker.metadata()) and len(metadata.brokers) >= len(brokers)

    wait_until(lambda: all(map(lists_all, brokers)), "every broker lists all brokers", 180)
    print(",".join(broker.address for broker in brokers))


def stop(nodes):
    # The last of several nodes may have no quorum left to approve its shutdown.
    for sig in signal.SIGTERM, signal.SIGKILL:
        for pid in filter(None, map(pid_of, nodes)):
            os.kill(pid, sig)
        with contextlib.suppress(TimeoutError):
            wait_until(lambda: not any(map(pid_of, nodes)), timeout=30)


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except (AssertionError, OSError, RuntimeError) as error:
        sys.exit(f"kafka: {error}")
