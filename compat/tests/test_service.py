"""The .deb and its systemd service through their whole life, in a Debian container."""

import re

import pytest

from harness import CACHE, ROOT, ottla, run, wait_until
from harness.paths import cached
from support import require
from support.containers import PODMAN_NEEDS, Podman

pytestmark = [pytest.mark.slow, pytest.mark.isolated]

SERVER = "--bootstrap-server localhost:9092"
CONFIG = "/etc/ottla/server.properties"
READ = f"ottla console-consumer {SERVER} --topic orders --partition 0 --offset 0 --max-messages 1 --timeout-ms 30000"


@pytest.fixture
def debian():
    require(*PODMAN_NEEDS, "deb:debootstrap")
    debootstrap = "debootstrap --variant=minbase --include=systemd-sysv bookworm"
    return cached(CACHE / "debian-bookworm", lambda root: run(debootstrap, root))


class Server(Podman):
    """A Debian that has booted and installed the package. Another package owns `kafka-acls` there."""

    def __init__(self, debian):
        super().__init__()
        root = self.dir / "debian"
        run("cp -a", debian, root)
        architecture = run("dpkg --print-architecture").stdout
        run(
            ROOT / "packages/debian/build",
            ottla(),
            1,
            architecture,
            root,
            ROOT / "NOTICE",
            env={"DPKG_DEB_COMPRESSOR_TYPE": "none"},
        )
        self.run("run --detach --name server --systemd always --privileged --network none --rootfs", root, "/sbin/init")
        wait_until(lambda: self.succeeds("systemctl is-active multi-user.target"), "Debian has booted")
        self.shell("echo other >/usr/bin/kafka-acls; dpkg -i ottla_*.deb")

    def shell(self, script):
        return self.run("exec server bash -ec", [script]).stdout.strip()

    def succeeds(self, command):
        return self.run("exec server", command, check=False).returncode == 0

    def pid(self):
        return int(self.shell("systemctl show --property MainPID --value ottla"))


def test_service_is_confined_and_other_users_cannot_read_its_files(debian):
    with Server(debian) as server:
        server.shell(f"echo ottla.audit.log.file=/var/log/ottla/audit.log >>{CONFIG}; systemctl start ottla")
        server.shell(f"echo one | ottla console-producer {SERVER} --topic orders")
        assert "Topic created" in server.shell("cat /var/log/ottla/audit.log")
        assert server.shell(f"find {CONFIG} /var/lib/ottla /var/log/ottla -perm -o=r") == ""
        assert server.succeeds("systemd-analyze security --threshold 50 ottla")


def test_share_groups_work_with_the_settings_of_the_package(debian):
    with Server(debian) as server:
        server.shell(f"systemctl start ottla; echo one | ottla console-producer {SERVER} --topic orders")
        server.shell(f"ottla configs {SERVER} --alter --group workers --add-config share.auto.offset.reset=earliest")
        read = f"ottla console-share-consumer {SERVER} --topic orders --group workers"
        assert server.shell(f"{read} --max-messages 1 --timeout-ms 60000") == "one"


def test_records_survive_an_upgrade_and_a_removal(debian):
    with Server(debian) as server:
        assert server.pid() == 0, "the service has started before it could be configured"
        server.shell(f"ottla storage format --config {CONFIG} --cluster-id 5L6g3nShT-eMCtK--X86sw")
        assert server.shell("systemctl enable --now ottla; systemctl show -P StatusText ottla") == "Serving"
        server.shell(f"kafka-topics.sh {SERVER} --create --topic orders")
        assert server.shell(f"kafka-topics {SERVER} --list") == "orders"
        assert server.shell(f"stat -c %U /proc/{server.pid()}") == "ottla"
        server.shell(f"echo one | ottla console-producer {SERVER} --topic orders")

        old_pid = server.pid()
        server.shell("dpkg -i ottla_*.deb")
        assert server.pid() != old_pid
        assert server.shell(READ) == "one"

        server.shell("dpkg --remove ottla")
        assert server.pid() == 0
        assert server.shell("echo /usr/bin/kafka-*; cat /usr/bin/kafka-acls") == "/usr/bin/kafka-acls\nother"

        server.shell(f"dpkg -i ottla_*.deb; cp {CONFIG} valid; echo num.partitions=many >>{CONFIG}")
        assert not server.succeeds("systemctl start ottla")
        server.shell(f"cp valid {CONFIG}; systemctl reset-failed ottla; systemctl start ottla")
        assert server.shell(READ) == "one"


def test_purge_removes_everything_except_separate_disks(debian):
    with Server(debian) as server:
        server.shell("systemctl enable --now ottla")
        for disk in "/var/lib/ottla/disk", "/var/lib/ottla":
            server.shell(f"mkdir -p {disk}; mount -t tmpfs disk {disk}; touch {disk}/kept; dpkg --purge ottla")
            assert server.succeeds(f"test -e {disk}/kept")
            server.shell(f"umount {disk}; dpkg -i ottla_*.deb")
        server.shell("rmdir /var/lib/ottla/disk; systemctl start ottla; dpkg --purge ottla")
        assert server.shell("find /etc /var/lib -path /var/lib/dpkg -prune -o -name '*ottla*' -print") == ""


def test_service_refuses_to_start_without_its_disk_and_logs_a_remedy(debian):
    with Server(debian) as server:
        server.shell("systemctl start ottla; systemctl stop ottla; mv /var/lib/ottla /unmounted")
        assert not server.succeeds("systemctl start ottla")
        log = server.shell("systemctl stop ottla; journalctl --sync; journalctl -u ottla")
        server.shell(re.findall("ottla storage format[^`\n]*", log)[-1])
        assert server.succeeds("systemctl start ottla")
