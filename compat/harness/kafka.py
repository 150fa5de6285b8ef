"""Apache Kafka from its Maven jars: command lines for its server, its tools, and programs that use its libraries."""

import atexit
import functools
import hashlib
import os
import re
import subprocess
import threading
from pathlib import Path

from .paths import PROGRAMS, USER_CACHE, cached
from .process import Program, arguments, checked, run
from .settings import read_properties

HERE = Path(__file__).parent
JARS = USER_CACHE / "kafka-peer"
TOOLS = read_properties(HERE / "kafka-tools.properties")
# Those of kafka-run-class.sh, without its JMX agent, which would listen on every interface.
JVM_OPTIONS = """-server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35
    -XX:+ExplicitGCInvokesConcurrent -Djava.awt.headless=true"""
# Otherwise the JVM writes warnings about Kafka's libraries among the errors of a tool.
JVM_OPTIONS += " --enable-native-access=ALL-UNNAMED --sun-misc-unsafe-memory-access=allow"
POM = """<project><modelVersion>4.0.0</modelVersion><groupId>local</groupId><artifactId>jars</artifactId>
    <version>1</version><dependencies>{}</dependencies></project>"""
DEPENDENCY = "<dependency><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version></dependency>"


def jdk(program):
    return Path(os.environ["JAVA_HOME"], "bin", program) if os.environ.get("JAVA_HOME") else Path(program)


def maven_jars(name, *artifacts):
    """Downloads each GROUP:ARTIFACT:VERSION with its dependencies, once. Returns their class path."""

    def download(directory):
        dependencies = "".join(DEPENDENCY.format(*artifact.split(":")) for artifact in artifacts)
        (directory / "pom.xml").write_text(POM.format(dependencies))
        # Kafka 3.9 brings this binding for slf4j. If it came first on the class path, nothing would be logged.
        options = "-DincludeScope=runtime -DexcludeArtifactIds=slf4j-reload4j -DoutputDirectory=libs"
        run("mvn -q -B dependency:copy-dependencies", options, cwd=directory)

    return f"{cached(JARS / name, download)}/libs/*"


def avro_jars():
    return maven_jars("avro-1.12.2", "org.apache.avro:avro:1.12.2")


def compile_java(class_path, *sources):
    """Compiles the files, once. Returns the class path with their classes in front."""
    digest = hashlib.sha256(class_path.encode() + b"".join(source.read_bytes() for source in sources)).hexdigest()
    javac = [jdk("javac"), "-nowarn", "-cp", class_path, *sources]
    classes = cached(JARS / "classes" / digest[:16], lambda directory: run(javac, "-d", directory))
    return f"{classes}:{class_path}"


class Kafka:
    """A release of Apache Kafka. Its jars are downloaded when they are first needed."""

    def __init__(self, version):
        self.version = version
        self.release = version.rpartition(".")[0]
        self.class_archive = JARS / version / "classes.jsa"

    def __repr__(self):
        return self.version

    def jars(self):
        # No artifact of Kafka 4 brings a binding for slf4j.
        binding = "org.apache.logging.log4j:log4j-slf4j-impl:2.25.4"
        return maven_jars(self.version, binding, *self._artifacts("kafka_2.13", "kafka-tools", "kafka-shell"))

    def app_jars(self):
        """Also Kafka Streams. The usual release also has its examples, and the file connectors of Kafka Connect."""
        more = ["kafka-streams-examples", "connect-file"] if self.version == KAFKA.version else []
        artifacts = self._artifacts("kafka-streams", *more)
        return self.jars() + ":" + maven_jars(f"{self.version}-apps", *artifacts)

    def tier_plugin(self):
        """The class path of LocalTieredStorage, Kafka's only plugin for tiered storage. It is a part of its tests."""
        jar = "test-fixtures" if self.release == "4.4" else "test"
        copy = f"mvn -q -B dependency:copy -Dartifact=org.apache.kafka:kafka-storage:{self.version}:jar:{jar}"
        directory = cached(JARS / f"{self.version}-tier", lambda path: run(copy, [f"-DoutputDirectory={path}"]))
        return f"{directory}/*"

    def java(self, main, *, apps=False, heap="-Xmx512M", log_level="WARN", options=()):
        """The command that runs a class or a file of Java source."""
        class_path = self.app_jars() if apps else self.jars()
        if str(main).endswith(".java"):
            class_path = compile_java(class_path, Path(main))
            main = Path(main).stem
        return self._jvm(class_path, main, heap, log_level, options)

    def mirror_maker(self, config_file):
        """The command that runs MirrorMaker 2, with the heap of connect-mirror-maker.sh."""
        class_path = self.jars() + ":" + maven_jars(f"{self.version}-mirror", *self._artifacts("connect-mirror"))
        return [*self._jvm(class_path, "org.apache.kafka.connect.mirror.MirrorMaker", "-Xms256M -Xmx2G"), config_file]

    def tool(self, name):
        """The command that runs a tool in a JVM of its own."""
        has_moved = name == "configs" and self.release >= "4.4"
        return self.java("org.apache.kafka.tools.ConfigCommand" if has_moved else TOOLS[name])

    def server(self, config_file):
        # Only servers use the archive, because it would change the order in which some tools print fields.
        options = [f"-XX:SharedArchiveFile={self.class_archive}"] if self.class_archive.exists() else []
        return [*self.java("kafka.Kafka", heap="-Xmx1G -Xms1G", log_level="INFO", options=options), config_file]

    def program(self, name, *args, apps=False):
        """Starts clients/programs/NAME.java."""
        return Program(name).spawn(self.java(PROGRAMS / f"{name}.java", apps=apps), args)

    def _jvm(self, class_path, main, heap, log_level="WARN", options=()):
        tuning = arguments(os.environ.get("KAFKA_HEAP_OPTS", heap), JVM_OPTIONS, os.environ.get("KAFKA_OPTS", ""))
        logging = [f"-Dlog4j2.configurationFile={HERE}/log4j2.properties", f"-Dlog.level={log_level}"]
        return [jdk("java"), *tuning, *logging, *options, "-cp", class_path, main]

    def _artifacts(self, *names):
        return [f"org.apache.kafka:{name}:{self.version}" for name in names]


KAFKA = Kafka("4.3.1")


class Toolbox(Program):
    """Runs Kafka's tools one after the other in one JVM, because starting a JVM takes longer than most calls.

    With `separate_streams`, tools can have input, logging is off, and errors are not merged into the output.
    """

    def __init__(self, separate_streams=False, kafka=KAFKA):
        super().__init__("Kafka's tools", env={"LOG_LEVEL": "OFF"} if separate_streams else {})
        self.separate_streams = separate_streams
        self.kafka = kafka
        self._lock = threading.Lock()

    def run(self, *command, input="", timeout=120):
        """Returns a `CompletedProcess`. The input is one line, with escapes as in a Java string."""
        tool, *args = arguments(*command)
        with self._lock:
            # A few tools end the JVM.
            if not self.is_running():
                stderr = {} if self.separate_streams else {"stderr": subprocess.STDOUT}
                self.spawn(self.kafka.java(PROGRAMS / "Tools.java"), self.separate_streams, **stderr)
            self.log_file.write_text("")
            self.send("\t".join([input, TOOLS[tool], *args]))
            output, status = self.read_until(r"== (-?\d+)$", timeout)
            status = self.popen.wait() if status is None else int(status)
            # Some tools leave a client running, whose warnings can appear in the middle of later output.
            output = re.sub(r"\[[^][]*\] WARN \[AdminClient .*Node may not be available.*\n", "", output)
            return subprocess.CompletedProcess([tool, *args], status, output, self.log())


@functools.cache
def _shared_toolbox():
    toolbox = Toolbox()
    atexit.register(toolbox.close)
    return toolbox


def kafka_tool(*command, check=True):
    """Runs one of Kafka's tools. Returns a `CompletedProcess` whose `stdout` also has the errors."""
    result = _shared_toolbox().run(*command)
    return checked(result) if check else result
