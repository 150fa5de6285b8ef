"""The marker `isolated`: the test runs as root of its own network, mounts, processes and host name.

It can use fixed ports, and the kernel removes its mounts and processes however it ends. A process with threads cannot
enter such namespaces, so a second pytest runs the test. Its fixtures are set up in both, and can download only outside.
"""

import os
import sys
import tempfile

import pytest

from harness import ottla, run
from support import require


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem):
    if not pyfuncitem.get_closest_marker("isolated"):
        return None
    if "OUTER_UID" in os.environ:
        run("ip link set lo up")
        return None
    require("ip", "user-namespaces")
    unshare = "unshare --mount --net --uts --pid --fork --kill-child --mount-proc"
    user = "--map-root-user" if os.geteuid() else ""
    test = [sys.executable, "-m", "pytest", f"{pyfuncitem.path}::{pyfuncitem.name}"]
    # Files are deleted from outside, where nothing is mounted among them.
    options = "-q --all -p no:cacheprovider -o tmp_path_retention_policy=all"
    with tempfile.TemporaryDirectory() as directory:
        env = {"OUTER_UID": os.geteuid(), "OTTLA": ottla(), "TMPDIR": directory, "PYTEST_ADDOPTS": options}
        result = run(unshare, user, test, env=env, check=False)
    if result.returncode != 0 or "1 passed" not in result.stdout:
        pytest.fail(result.stdout + result.stderr, pytrace=False)
    return True
