"""Real clients that keep a cluster busy during faults.

`checked` has clients of all kinds, `coordinators` those that need a coordinator, and `copies` a program that copies
records in transactions. `records` numbers records, and checks that none is lost, doubled or out of order.
"""

import itertools
import threading
import time

from ..waiting import TIMEOUT, wait_until

# The clients look for new leaders more often than by default, so that the figures show the brokers.
IMPATIENT = {
    "log_level": 0,
    "topic.metadata.refresh.interval.ms": 250,
    "retry.backoff.max.ms": 100,
    "reconnect.backoff.max.ms": 100,
    "socket.connection.setup.timeout.ms": 2000,
    "socket.timeout.ms": 2000,
}


class Load:
    """Runs each client in a thread until its block ends. A method that waits raises the first error of any client."""

    # The seconds that one wait may take, and those that each client gets at the end of the block.
    timeout = TIMEOUT
    exit_timeout = None

    def __init__(self):
        self._errors = []
        self._threads = {}
        self._stopping = set()

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        self._stopping.update(self._threads)
        for thread in self._threads.values():
            thread.join(self.exit_timeout)
        if self._errors and not failure:
            raise self._errors[0]

    def _start(self, client, run, *arguments):
        """Calls `run(goes_on, *arguments)`, which must return once `goes_on()` is false."""

        def work():
            try:
                run(lambda: client not in self._stopping, *arguments)
            except Exception as error:
                error.add_note(f"Found by {client}.")
                self._errors.append(error)

        self._stopping.discard(client)
        self._threads[client] = threading.Thread(target=work, daemon=True)
        self._threads[client].start()

    def _stop(self, *clients):
        self._stopping.update(clients)
        for client in clients:
            self._wait(lambda: not self._threads[client].is_alive(), f"{client} has ended")

    def _wait(self, condition, description, timeout=None):
        wait_until(lambda: self._errors or condition(), description, timeout or self.timeout)
        if self._errors:
            raise self._errors[0]


def longest_gap(times, since):
    moments = [since, *(at for at in times if at > since), time.monotonic()]
    return max(later - earlier for earlier, later in itertools.pairwise(moments))
