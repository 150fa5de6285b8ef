"""Code that several test modules share, and that only tests need."""

import os

import pytest

from harness import prerequisites


def require(*names):
    """Installs these prerequisites if possible. Otherwise skips the test, or fails it if CI is set."""
    if missing := prerequisites.missing(*names):
        give_up = pytest.fail if os.environ.get("CI") else pytest.skip
        give_up(f"needs {', '.join(missing)}")


def slow(*values, id=None):
    """A set of parameters that is only used with --all."""
    return pytest.param(*values, id=id, marks=pytest.mark.slow)
