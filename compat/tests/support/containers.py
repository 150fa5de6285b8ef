"""Runs the container image, with chroot or with podman. Both are for tests with the marker `isolated`."""

import contextlib
import hashlib
import json
import os
import re
import resource
import shutil
import socket
import subprocess
import tempfile
from pathlib import Path

from harness import ROOT, Process, ottla, run, wait_until

DOCKERFILE = (ROOT / "Dockerfile").read_text()
STAGES = {stage.split()[0]: stage for stage in re.split(r"(?m)^FROM \S+ AS ", DOCKERFILE)}
ENV = dict(re.findall(r"(?m)^ENV (\w+)=(.*)", DOCKERFILE))
WORKDIR = re.search(r"WORKDIR (.*)", STAGES["common"])[1]
# The namespace of an ordinary user has only one user id.
HAS_USERS = os.environ.get("OUTER_UID") == "0"

PODMAN_NEEDS = "root", "deb:runc", "deb:iptables", "deb:netavark", "deb:podman"


def lay_out(root):
    """Creates the image's files around the program under test, which may need libraries, unlike the image's own."""
    run(ROOT / "packages/image/lay-out", root, ottla(), ROOT / "NOTICE")
    libraries = re.findall(r"(/\S+) \(", run("ldd", ottla(), check=False).stdout)
    # The loader needs its cache to find those outside of the usual folders, as of a compiler in /opt.
    for file in [*libraries, "/etc/ld.so.cache"] if libraries else []:
        run("install -D", [file, f"{root}{file}"])


@contextlib.contextmanager
def image_archive(names):
    """The image as a file like that of `docker save`, without a container engine."""
    with tempfile.TemporaryDirectory() as temporary:
        dir = Path(temporary)
        lay_out(dir / "root")
        run("tar -C root -cf layer.tar .", cwd=dir)
        digest = hashlib.sha256((dir / "layer.tar").read_bytes()).hexdigest()
        volumes = json.loads(re.search(r"VOLUME (.*)", STAGES["apache"])[1])
        config = {
            "os": "linux",
            "architecture": run("dpkg --print-architecture").stdout.strip(),
            "config": {"Env": [f"PATH={ENV['PATH']}"], "WorkingDir": WORKDIR, "Volumes": dict.fromkeys(volumes, {})},
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]},
        }
        manifest = [{"Config": "config.json", "RepoTags": names, "Layers": ["layer.tar"]}]
        (dir / "config.json").write_text(json.dumps(config))
        (dir / "manifest.json").write_text(json.dumps(manifest))
        run("tar -cf image.tar manifest.json config.json layer.tar", cwd=dir)
        yield dir / "image.tar"


def default_command(target, arguments=None):
    """The entry point and the arguments of a target of the Dockerfile."""
    stage = {name: json.loads(value) for name, value in re.findall(r"(?m)^(ENTRYPOINT|CMD) (.*)", STAGES[target])}
    return stage.get("ENTRYPOINT", []) + (arguments or stage["CMD"])


class Container(Process):
    """A copy of the image's files, and a process that has them as its root."""

    def __init__(self, name="broker", variables=None, target="apache", user=1000):
        super().__init__(name)
        self.variables = variables or {}
        self.command = default_command(target)
        self.user = user
        self.root = self.dir / "root"
        self.enter_network = []
        lay_out(self.root)
        socket.sethostname("broker")
        self.write("/etc/hosts", "127.0.0.1 localhost broker\n")
        # Single devices, never their directory, so that deleting this tree cannot delete those of the host.
        for device in "/dev/null", "/dev/zero", "/dev/random", "/dev/urandom", "/dev/tty":
            self.write(device, "")
            run("mount --bind", device, self.path(device))
        self.path("/proc").mkdir()
        run("mount -t proc proc", self.path("/proc"))

    def path(self, path):
        return self.root / path.lstrip("/")

    def write(self, path, text, mode=0o644, owner=0):
        """Writes a file atomically, like one that is copied into a container."""
        new = self.path(f"{path}.new")
        new.parent.mkdir(parents=True, exist_ok=True)
        new.write_text(text)
        new.chmod(mode)
        if HAS_USERS:
            os.chown(new, owner, 0)
        new.rename(self.path(path))

    def launch(self):
        command = self._inside(self.command, self.user, self.variables)
        return self.spawn(command, stdin=subprocess.DEVNULL, start_new_session=True)

    def start(self, ready="Kafka Server started"):
        self.launch().wait_for_log(ready)
        return self

    def shell(self, script):
        """Runs a script that must succeed, like a health check. Returns its output and errors."""
        return run(self._inside(["sh", "-c", script], 1000, {}), stderr=subprocess.STDOUT, timeout=60).stdout

    def _inside(self, command, user, variables):
        env = ["env", "-i", *(f"{name}={value}" for name, value in (ENV | variables).items())]
        chroot = [shutil.which("chroot"), *([f"--userspec={user}:0"] if HAS_USERS else []), self.root]
        return [*self.enter_network, *env, *chroot, "/bin/sh", "-c", 'cd "$0" && exec "$@"', WORKDIR, *command]


def connect(containers):
    """Gives each container an address of its own, which its name resolves to, as in a compose file."""
    addresses = {container: f"10.9.0.{number}" for number, container in enumerate(containers, 11)}
    hosts = "".join(f"{address} {container}\n" for container, address in addresses.items())
    run("ip link add compose up type bridge")
    for container, address in addresses.items():
        holder = Process("network").spawn("unshare --net sh -c 'echo ready; exec sleep infinity'")
        holder.wait_for_log("ready")
        run(f"ip link add {container} up master compose type veth peer name eth0 netns", holder.popen.pid)
        container.enter_network = ["nsenter", "--net", f"--target={holder.popen.pid}"]
        for change in f"address add {address}/24 dev eth0", "link set eth0 up", "link set lo up":
            run(container.enter_network, "ip", change)
        container.write("/etc/hosts", f"127.0.0.1 localhost\n{hosts}")


def podman_config(dir):
    # With the current limits, containers also start if this process may not raise them.
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    limits = f'default_ulimits = ["nofile={files}:{files}", "nproc=4096:4096"]'
    (dir / "containers.conf").write_text(f'[containers]\n{limits}\n[network]\nnetwork_backend = "netavark"\n')
    return dir / "containers.conf"


class Podman(Process):
    """A container engine with its own storage. The process serves Docker's API at `url`."""

    def __init__(self):
        super().__init__("podman")
        Path("/run/containers").mkdir(exist_ok=True)
        run("mount -t tmpfs tmpfs /run/containers")
        self.env["CONTAINERS_CONF"] = podman_config(self.dir)
        self.command = ["podman", "--runtime=runc", "--root", self.dir / "storage", "--runroot", self.dir / "run"]
        self.url = f"unix://{self.dir}/docker.sock"
        self.spawn(self.command, "system service --time 0", self.url)
        wait_until((self.dir / "docker.sock").exists, "podman listens")
        # The first call is so slow that clients might time out.
        self.run("info")

    def run(self, *args, **options):
        return run(self.command, *args, env=self.env, **options)

    def build_with_program(self, names_by_target):
        """Builds targets of the Dockerfile. The program under test takes the place of its first stage."""
        context = self.dir / "context"
        lay_out(context / "image")
        stages = DOCKERFILE[DOCKERFILE.index("FROM scratch") :].replace("--from=build /image", "image")
        # podman reports exposed ports as if they were published, and Testcontainers for Node.js waits for all of them.
        (context / "Dockerfile").write_text(stages.replace("EXPOSE", "# EXPOSE"))
        for target, names in names_by_target.items():
            self.run("build --quiet --target", target, [f"--tag={name}" for name in names], context)

    def close(self):
        """Removes the containers, whose control groups would outlast the namespaces."""
        self.run("rm --all --force --time 0")
