"""Finds out what a test lacks, and installs it if this user can. A name that is in no table here is a program."""

import functools
import os
import shutil

from .node import fetch_kafka
from .paths import ROOT, USER_CACHE, locked
from .process import run

TOOLS = USER_CACHE / "ottla-tools"
# The oldest Java that the jar supports. Debian and GitHub's runners both install it here.
JDK_17 = "usr/lib/jvm/*-17-*/bin/javac"

# Shell commands that succeed if the prerequisite is there. Also, `deb:NAME` stands for any Debian package, and
# `commit:NAME` for a commit, which a shallow clone may lack.
PROBES = {
    "root": "test $(id -u) = 0",
    "user-namespaces": "unshare --map-root-user --net --mount true",
    "ext4-or-xfs": "df --output=fstype . | grep -qE '^(ext4|xfs|f2fs)$'",
    "blkio": "test -w /sys/fs/cgroup/blkio/blkio.throttle.write_bps_device",
    "fuse": "test -w /dev/fuse -a -w /dev/loop-control",
    "memory-cgroup": "test -w /sys/fs/cgroup/memory/cgroup.procs -o -w /sys/fs/cgroup/cgroup.subtree_control",
    "cargo-clippy": "cargo clippy --version",
    "cargo-fmt": "cargo fmt --version",
    "jdk-17": f"ls /{JDK_17}",
}
DEBIAN = {name: name for name in ("bash-static", "chromium", "cmake", "curl", "kcat", "npm", "openssl", "valgrind")} | {
    "aarch64-linux-gnu-gcc": "crossbuild-essential-arm64",
    "busybox": "busybox-static",
    "go": "golang-go",
    "ip": "iproute2",
    "javac": "default-jdk-headless",
    "jdk-17": "openjdk-17-jdk-headless",
    "mvn": "maven",
    "qemu-aarch64-static": "qemu-user-static",
}
CONDA = {"cargo-deny": "cargo-deny", "helm": "kubernetes-helm=4.2", "mdbook": "mdbook=0.5", "weed": "seaweedfs=4.18"}
CONDA |= {"docker-compose": "docker-compose", "prometheus": "prometheus"}
CONDA |= {"gradle": "gradle=9.2"}
os.environ["PATH"] += ":/usr/sbin:/sbin" + "".join(f":{TOOLS}-{name}/bin" for name in CONDA)
# The oldest runtimes of the test libraries. They stay off the PATH, so that other tests never get them by accident.
OLD_RUNTIMES = {"python-3.11": "python=3.11", "node-22": "nodejs=22"}
CONDA |= OLD_RUNTIMES
PROBES |= {name: f"test -d '{TOOLS}-{name}/bin'" for name in OLD_RUNTIMES}


def missing(*names):
    """Those of the prerequisites that are absent and cannot be installed. `kafka` is Apache Kafka with a JDK."""
    if "kafka" in names:
        absent = missing("javac", "mvn", *(name for name in names if name != "kafka"))
        if not absent:
            _fetch_kafka_once()
        return absent
    absent = [name for name in names if not _provide(name)]
    return [f"{name} (Debian package {DEBIAN[name]})" if name in DEBIAN else name for name in absent]


def path_with(runtime):
    """Returns a PATH on which one of OLD_RUNTIMES comes first."""
    return f"{TOOLS}-{runtime}/bin:{os.environ['PATH']}"


_fetch_kafka_once = functools.cache(fetch_kafka)


@functools.cache
def _provide(name):
    # The probe is under the lock too, since a program appears before its installation is complete.
    with locked(TOOLS):
        if not _is_present(name):
            _install(name)
        return _is_present(name)


def _is_present(name):
    if name.startswith("deb:"):
        probe = f"dpkg-query -s {name.removeprefix('deb:')} | grep -q 'ok installed'"
    elif name.startswith("commit:"):
        probe = f"git cat-file -e '{name.removeprefix('commit:')}^{{commit}}'"
    else:
        probe = PROBES.get(name, f"command -v {name}")
    return run("sh -c", [probe], check=False, cwd=ROOT).returncode == 0


def _install(name):
    if name in CONDA and shutil.which("micromamba"):
        run("micromamba create -qy -c conda-forge -p", [f"{TOOLS}-{name}", CONDA[name]])
    elif name == "cargo-deny":
        run("cargo install --quiet --locked --debug cargo-deny@0.19.0 --root", [f"{TOOLS}-{name}"])
    elif (name in DEBIAN or name.startswith("deb:")) and os.geteuid() == 0 and shutil.which("apt-get"):
        update_apt()
        package = DEBIAN.get(name, name.removeprefix("deb:"))
        run("apt-get -qq install -y --no-install-recommends", package, env={"DEBIAN_FRONTEND": "noninteractive"})


@functools.cache
def update_apt():
    run("apt-get -qq update")
