"""Makes the changes that the guide "Switch your tests" shows."""

import re
from pathlib import Path

from harness import ROOT

GUIDE = (ROOT / "docs/testing/switch-your-tests.md").read_text()
DIFFS = dict(re.findall(r"(?ms)^```diff \w+=(\S+)\n(.*?)^```", GUIDE))
NEW_FILES = dict(re.findall(r"(?ms)^```\w+ add=(\S+)\n(.*?)^```", GUIDE))
IMAGE = re.search(r"(?m)^\+ +image: (\S+)", GUIDE)[1]
# Podman needs the registry that Docker implies.
FULL_IMAGE = IMAGE if "/" in IMAGE else f"docker.io/library/{IMAGE}"


def sides(diff):
    """Returns the text before and after."""
    return [re.sub(r"(?m)^.", "", re.sub(rf"(?m)^[{other}].*\n", "", diff)) for other in "+-"]


def change(file, name=None):
    """Applies the diff that is marked with this name, or else with the file's name. A diff without context appends."""
    text = file.read_text()
    for before, after in map(sides, DIFFS[name or file.name].split(" ...\n")):
        assert not before or text.count(before) == 1, f"{file.name} lacks these lines:\n{before}"
        text = text.replace(before, after) if before else text + after
    file.write_text(text)


def follow(recipe, directory=Path()):
    """Writes each block that is marked `add=RECIPE/PATH`, and applies each diff that is marked `change=RECIPE/PATH`."""
    names = [name for name in NEW_FILES | DIFFS if name.startswith(f"{recipe}/")]
    assert names
    for name in names:
        file = directory / name.removeprefix(f"{recipe}/")
        if name in NEW_FILES:
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(NEW_FILES[name])
        else:
            change(file, name)
