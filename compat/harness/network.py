"""Free ports, and a proxy that can be cut."""

import contextlib
import os
import random
import socket
import threading
import time

# Below the range for outgoing connections.
PORTS = [int(port) for port in os.environ.get("COMPAT_PORTS", "15000-30000").split("-")]
_reservations = []


def free_port(count=1):
    """The first of `count` free ports in a row. They stay reserved while this process lives, since servers restart."""
    while True:
        first = random.randrange(*PORTS)
        if all(_reserve(port) and not is_listening(port) for port in range(first, first + count)):
            return first


def free_address():
    return f"127.0.0.1:{free_port()}"


def _reserve(port):
    # No server uses this address. One on all addresses can still bind the port, because this socket does not listen.
    reservation = socket.socket()
    try:
        reservation.bind(("127.0.0.2", port))
    except OSError:
        reservation.close()
        return False
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    _reservations.append(reservation)
    return True


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Proxy:
    """Forwards connections from `self.port` to another port. `allows` sees all data, and can end a connection.

    Requests are held back for `delay` seconds.
    """

    def __init__(self, target_port, allows=lambda data: True, delay=0):
        self.delay = delay
        self.allows = allows
        self.target_port = target_port
        self.port = free_port()
        self.address = f"127.0.0.1:{self.port}"
        self._is_cut = False
        self._sockets = set()
        self._listener = socket.create_server(("127.0.0.1", self.port))
        self._acceptor = threading.Thread(target=self._accept, daemon=True)
        self._acceptor.start()

    @contextlib.contextmanager
    def cut(self):
        """Closes all connections, and refuses new ones during the block."""
        self._is_cut = True
        self._disconnect(*self._sockets)
        try:
            yield
        finally:
            self._is_cut = False

    def close(self):
        # A thread that is still blocked in accept() could go on with the next socket that gets the same descriptor.
        self._listener.shutdown(socket.SHUT_RDWR)
        self._acceptor.join()
        self._listener.close()
        self._disconnect(*self._sockets)

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=[self._listener.accept()[0]], daemon=True).start()

    def _serve(self, client):
        with client, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.target_port)) as server:
            self._sockets.update((client, server))
            if self._is_cut:
                self._disconnect(client, server)
            responses = threading.Thread(target=self._copy, args=(server, client), daemon=True)
            responses.start()
            self._copy(client, server, self.delay)
            responses.join()

    def _copy(self, source, target, delay=0):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while (data := source.recv(65536)) and self.allows(data):
                time.sleep(delay)
                target.sendall(data)
        self._disconnect(source, target)

    def _disconnect(self, *sockets):
        self._sockets.difference_update(sockets)
        for end in sockets:
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
