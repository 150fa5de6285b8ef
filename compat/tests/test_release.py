"""scripts/prepare_release.py leaves nothing to edit by hand. It runs in a copy of the files that it may change."""

import re
import shutil
import sys
import tomllib

import pytest

from harness import ROOT, run

FILES = "*.md *.toml Cargo.lock fuzz/Cargo.lock docs/**/*.md scripts/*release* packages/helm/Chart.yaml"
FILES += " packages/debian/control packages/java/example/pom.xml"
FIRST_RELEASE = "--owner Some-Organization --maintainer 'Ann <ann@example.com>'"


@pytest.fixture
def clone(tmp_path):
    for file in (file for pattern in FILES.split() for file in ROOT.glob(pattern)):
        copy = tmp_path / file.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, copy)
    (tmp_path / "CHANGELOG.md").write_text("## 7.0.0 (unreleased)\n- New.\n## 0.0.1 (2020-01-01)\n- Old.\n")
    return tmp_path


def prepare(clone, options):
    return run([sys.executable, clone / "scripts/prepare_release.py"], options, check=False)


def test_no_old_version_or_placeholder_is_left(clone):
    old = tomllib.loads((clone / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    result = prepare(clone, f"7.8.9 {FIRST_RELEASE}")
    assert (result.returncode, result.stdout) == (0, "- New.\n"), result.stderr

    leftover = rf"(?<![\d.]){re.escape(old)}(?!\.?\d)|OWNER[/:`]|No\s+release\s+has|ottla@localhost"
    for file in clone.rglob("*"):
        if file.suffix == ".lock":
            packages = tomllib.loads(file.read_text())["package"]
            before = tomllib.loads((ROOT / file.relative_to(clone)).read_text())["package"]
            expected = ["7.8.9" if "source" not in one and one["version"] == old else one["version"] for one in before]
            assert [package["version"] for package in packages] == expected
        elif file.is_file() and "releas" not in file.name and file.name != "performance.md":
            assert not re.findall(leftover, file.read_text()), file
    assert "ghcr.io/some-organization/ottla:7.8.9" in (clone / "docs/start/install.md").read_text()


def test_release_without_new_notes_is_refused(clone):
    assert prepare(clone, f"7.8.9 {FIRST_RELEASE}").returncode == 0
    assert "(unreleased)" in prepare(clone, "7.9.0").stderr
    assert "7.9.0" not in (clone / "Cargo.toml").read_text()
