"""Runs the Dockerfile with podman, as root. The layers and the caches stay in target/image for the next run."""

import re
import shutil
import tempfile
from pathlib import Path

from harness import run
from harness.paths import TARGET
from support import require
from support.containers import DOCKERFILE, podman_config

HOME = TARGET / "image"
BASE = re.search(r"(?m)^FROM (\S+) AS build", DOCKERFILE)[1]


def podman(*args, **options):
    """With mounts of its own, which end with it. Unlike `Podman`, it has the network, so a build can download."""
    (HOME / "tmp").mkdir(parents=True, exist_ok=True)
    Path("/run/containers").mkdir(exist_ok=True)
    private = """unshare --mount sh -c 'mount -t tmpfs tmpfs /run/containers && exec "$@"' sh"""
    env = {"CONTAINERS_CONF": podman_config(HOME), "TMPDIR": HOME / "tmp"}
    return run(private, "podman --runtime=runc --root", HOME / "storage", *args, env=env, **options)


def provide_base():
    """Pulls the Dockerfile's base image. If there is no registry in reach, makes a stand-in under its name."""
    if all(podman(command, BASE, check=False).returncode != 0 for command in ("pull", "image exists")):
        require("deb:debootstrap", "deb:debian-archive-keyring")
        with tempfile.TemporaryDirectory(dir=HOME) as dir:
            lay_out_stand_in(Path(dir, "root"))
            run("tar -C root -cf root.tar .", cwd=dir)
            variables = "CARGO_HOME=/usr/local/cargo", "PATH=/usr/local/rust/bin:/usr/sbin:/usr/bin"
            podman("import", [f"--change=ENV {variable}" for variable in variables], Path(dir, "root.tar"), BASE)


def lay_out_stand_in(root):
    """The same release of Debian with the packages of Rust's slim image, and this machine's Rust."""
    suite = BASE.rpartition("-")[2]
    packages = "--variant=minbase --include=ca-certificates,gcc,libc6-dev"
    run("unshare --mount debootstrap", packages, suite, root, "http://deb.debian.org/debian")
    # Debian's slim images install no documents but the licenses.
    slim = "path-exclude /usr/share/doc/*\npath-include /usr/share/doc/*/copyright\n"
    (root / "etc/dpkg/dpkg.cfg.d/slim").write_text(slim)
    # A proxy on the way to the crates may need them.
    shutil.copy("/etc/ssl/certs/ca-certificates.crt", root / "etc/ssl/certs")
    # The image has rustup's minimal profile.
    sysroot, host = run("rustc --print sysroot --print host-tuple").stdout.splitlines()
    (root / "usr/local/rust").mkdir()
    for component in "rustc", "cargo", "rust-std":
        manifest = Path(sysroot, f"lib/rustlib/manifest-{component}-{host}").read_text()
        files = [line.partition(":")[2] for line in manifest.splitlines()]
        run("cp -a --parents", files, root / "usr/local/rust", cwd=sysroot)
