"""Installs client programs with their pinned dependencies into the cache."""

import hashlib
import shutil

from .paths import CACHE, locked
from .process import arguments, run

# For each kind of dependency file: the shell command that installs the program, and the command that starts it.
KINDS = {
    "requirements.txt": (
        "python3 -m venv .venv && .venv/bin/pip install -q -r requirements.txt",
        ".venv/bin/python -u main.py",
    ),
    # The variable builds @confluentinc/kafka-javascript with the system's libraries, instead of downloading them.
    "package.json": ("CKJS_LINKING=dynamic npm ci --silent --no-audit --no-fund", "node main.js"),
    "go.mod": ("go build -o client .", "./client"),
    "Cargo.toml": ("cargo build --quiet --locked --target-dir target", "target/debug/client"),
    "pom.xml": (
        "mvn -q -B compile dependency:copy-dependencies -DoutputDirectory=target/libs",
        "java -Xmx512m -XX:TieredStopAtLevel=1 -cp target/classes:target/libs/* Main",
    ),
    "main": ("true", "./main"),
}


def install(source, name=None):
    """Installs a copy of a program's directory, unless it is up to date. Returns it, and the command to run there."""
    files = sorted(path for path in source.rglob("*") if path.is_file())
    contents = b"".join(bytes(file.relative_to(source)) + b"\0" + file.read_bytes() for file in files)
    digest = hashlib.sha256(contents).hexdigest()
    build, start = next(commands for file, commands in KINDS.items() if (source / file).exists())
    home = CACHE / (name or source.name)
    stamp = home / ".installed"
    with locked(home):
        if not stamp.exists() or stamp.read_text() != digest:
            stamp.unlink(missing_ok=True)
            shutil.copytree(source, home, dirs_exist_ok=True)
            run("sh -c", [build], cwd=home)
            stamp.write_text(digest)
    return home, arguments(start)


def build_tools(source):
    """The prerequisites for installing the program in this directory."""
    tools = {"package.json": ["npm"], "go.mod": ["go"], "pom.xml": ["javac", "mvn"]}
    return next((names for file, names in tools.items() if (source / file).exists()), [])
