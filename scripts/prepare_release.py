"""Edits the files that a release changes, as docs/releasing.md describes. It commits nothing."""

import argparse
import datetime
import re
import subprocess
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
# The files in which every mention of the version means the current one. Measurements keep the version that they had.
VERSIONED = [
    "docs/operate/kubernetes.md",
    "docs/operate/upgrade.md",
    "docs/start/install.md",
    "docs/test/testing.md",
    "packages/helm/Chart.yaml",
    "packages/java/example/pom.xml",
]
# The checklist is written for any owner and any release.
MANUAL = [page for page in ROOT.glob("docs/**/*.md") if page.name != "releasing.md"]
NO_RELEASE = "No release has been published yet."
NO_OWNER = "`OWNER` in addresses stands for the account that will publish Ottla."


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("version", help="such as 0.2.0")
    parser.add_argument("--owner", help="the account on GitHub; needed for the first release")
    parser.add_argument("--maintainer", help="'NAME <ADDRESS>' for the .deb; needed for the first release")
    options = parser.parse_args()
    if not re.fullmatch(r"\d+\.\d+\.\d+", options.version):
        parser.error("the version must be MAJOR.MINOR.PATCH")
    if "/OWNER/" in (ROOT / "book.toml").read_text() and not (options.owner and options.maintainer):
        parser.error("the first release needs --owner and --maintainer")
    heading = f"## {options.version} ({datetime.date.today()})"
    if not replace("CHANGELOG.md", r"^## .*\(unreleased\)$", heading):
        parser.error(f"CHANGELOG.md needs a section with the heading: ## {options.version} (unreleased)")

    set_version(options.version)
    for document in [*MANUAL, "README.md", "SECURITY.md"]:
        remove_sentence(document, NO_RELEASE)
    if options.owner:
        set_owner(options.owner)
    if options.maintainer:
        replace("packages/debian/control", "(?<=^Maintainer: ).*", options.maintainer)
    # This prints the release notes.
    sys.exit(subprocess.call([ROOT / "scripts/check-release", f"v{options.version}"]))


def set_version(version):
    old = re.escape(tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"])
    replace("Cargo.toml", rf'(^version = "|^ottla-.* version = "=){old}(?=")', rf"\g<1>{version}")
    for lock in ["Cargo.lock", "fuzz/Cargo.lock"]:
        # Only the crates of the workspace have no source.
        replace(lock, rf'(?<=^version = "){old}(?="\n(?!source))', version)
    for file in VERSIONED:
        replace(file, rf"(?<![\d.]){old}(?!\.?\d)", version)


def set_owner(owner):
    remove_sentence("docs/README.md", NO_OWNER)
    # The names of images and Maven groups are in lower case, and GitHub ignores the case.
    for file in [*MANUAL, "book.toml"]:
        replace(file, r"OWNER(?=/ottla|/charts)|(?<=io\.github\.)OWNER", owner.lower())
    replace("packages/helm/values.yaml", r"(?<=^  repository: )(\S*/)?ottla$", f"ghcr.io/{owner.lower()}/ottla")


def remove_sentence(file, sentence):
    """Removes a sentence that may be wrapped, and joins no lines, which could then be too long."""
    words = r"\s+".join(map(re.escape, sentence.split()))
    replace(file, rf"^{words}(\n\n?| )", "")
    replace(file, rf" {words}(\s)", lambda match: "\n" if "\n" in match[0] else match[1])


def replace(file, pattern, replacement):
    """Returns the number of replacements."""
    text, count = re.subn(pattern, replacement, (ROOT / file).read_text(), flags=re.MULTILINE)
    if count:
        (ROOT / file).write_text(text)
    return count


if __name__ == "__main__":
    main()
