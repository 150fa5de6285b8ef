"""Waits for something that happens in another process."""

import time

TIMEOUT = 90


def wait_until(condition, description="the condition holds", timeout=TIMEOUT, interval=0.05):
    """Calls `condition` until it returns a true value, and returns that value."""
    deadline = time.monotonic() + timeout
    while not (value := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {timeout} s until {description}")
        time.sleep(interval)
    return value


def wait_for_value(read, expected, timeout=TIMEOUT):
    """Calls `read` until it returns the expected value. A failure shows the last one."""
    deadline = time.monotonic() + timeout
    while (value := read()) != expected:
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {timeout} s for {expected!r:.2000}, but got {value!r:.2000}")
        time.sleep(0.1)
