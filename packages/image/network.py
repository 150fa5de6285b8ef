"""Connects test containers that find each other by name, like those of a compose file. Needs no container engine."""
import os, subprocess

from node import wait

BRIDGE = "containers"


def ip(*words, inside=()):
    subprocess.run([*inside, "ip", *words], check=True)


class Network:
    def __init__(self, names):
        self.addresses = {name: f"10.9.0.{number}" for number, name in enumerate(names, 11)}
        self.holders = []
        ip("link", "add", BRIDGE, "type", "bridge")
        ip("link", "set", BRIDGE, "up")

    def join(self, image, name):
        """Gives everything that is started in the image from now on its own network address, which `name` resolves to."""
        holder = subprocess.Popen(["unshare", "--net", "sleep", "infinity"])
        self.holders.append(holder)
        space = f"/proc/{holder.pid}/ns/net"
        wait("a network for the container", lambda: os.readlink(space) != os.readlink("/proc/self/ns/net"))
        image.enter = ["nsenter", f"--net={space}"]
        ip("link", "add", f"c{len(self.holders)}", "type", "veth", "peer", "name", "eth0", "netns", str(holder.pid))
        ip("link", "set", f"c{len(self.holders)}", "master", BRIDGE, "up")
        for words in (["addr", "add", f"{self.addresses[name]}/24", "dev", "eth0"], ["link", "set", "eth0", "up"], ["link", "set", "lo", "up"]):
            ip(*words, inside=image.enter)
        hosts = [f"{address} {known}\n" for known, address in self.addresses.items()]
        (image.root / "etc/hosts").write_text("127.0.0.1 localhost\n" + "".join(hosts))

    def remove(self):
        for holder in self.holders:
            holder.kill()
            holder.wait()
        ip("link", "delete", BRIDGE)
