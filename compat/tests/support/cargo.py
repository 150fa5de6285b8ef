"""Runs cargo in the workspace."""

import re

from harness import ROOT, run
from harness.paths import TARGET
from support import require


def cargo(command, wrapper="", **env):
    """Returns the output, which the report of a failure shows in full."""
    result = run(wrapper, "cargo", command, cwd=ROOT, env=env, check=False)
    print(result.stderr, result.stdout)
    assert result.returncode == 0, f"cargo {command} has failed"
    return result.stdout


def cargo_test(options, wrapper="", features="--features ottla/s3", **env):
    """By default, this uses the build of scripts/test."""
    output = cargo(f"test {features} {options}", wrapper, **env)
    assert re.search(r"test result: ok\. [1-9]", output), f"cargo test {options} has found no test"


def build_with_all_features():
    """Returns the program. Unlike the usual one, it has Kerberos."""
    require("deb:libkrb5-dev", "deb:libclang-dev")
    cargo("build -p ottla --all-features", CARGO_TARGET_DIR=TARGET / "all-features")
    return TARGET / "all-features/debug/ottla"
