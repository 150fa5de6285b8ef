"""Stores and prints figures. A figure has the rounds of each side, and says where it was measured."""

import json
import os
import re
import time
import tomllib
from pathlib import Path
from statistics import median

ROWS = tomllib.loads(Path(__file__).with_name("rows.toml").read_text())


def machine():
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return f"{os.cpu_count()} cores ({model[1] if model else os.uname().machine})"


def new(name, options):
    sizes = {size: getattr(options, size) for size in re.findall(r"{(\w+)", ROWS.get(name, {}).get("title", ""))}
    return {"sides": {}, "sizes": sizes, "date": time.strftime("%F"), "machine": machine(), "load": os.getloadavg()[0]}


def load(file):
    return json.loads(file.read_text()) if file.exists() else {}


def save(file, figures):
    """Replaces these figures in the file. Each gets a line, so that changes are easy to review."""
    rounded = json.loads(json.dumps(figures), parse_float=lambda text: float(f"{float(text):.5g}"))
    lines = [f" {json.dumps(name)}: {json.dumps(figure)}" for name, figure in (load(file) | rounded).items()]
    file.write_text("{\n" + ",\n".join(lines) + "\n}\n")


def ratios(reference, measured):
    """The ratio within each round."""
    pairs = zip(reference, measured, strict=False)
    return [value / base for base, value in pairs if base and not isinstance(base, str)]


def meets_limit(row, figure):
    sides = figure["sides"].values()
    value = median(ratios(*sides)) if len(sides) == 2 else median(*sides)
    return row.get("min", value) <= value <= row.get("max", value)


def verdict(row, figure):
    if "min" not in row and "max" not in row:
        return row.get("verdict", "")
    limit = f"≥ {row['min']}" if "min" in row else f"≤ {row['max']}"
    unit = "×" if len(figure["sides"]) == 2 else row["unit"]
    kind = "required" if "required" in row else "aim"
    return f"{kind} {limit} {unit}: {'met' if meets_limit(row, figure) else 'missed'}"


def missed_requirements(figures):
    return [name for name in figures if "required" in ROWS.get(name, {}) and not meets_limit(ROWS[name], figures[name])]


def short(number):
    digits = 0 if number >= 100 else 1 if number >= 10 else 2 if number >= 0.1 else 3
    return f"{number:,.{digits}f}"


def summary(values, unit=""):
    """The median, and the range if there are several rounds."""
    if isinstance(values[0], str):
        return "; ".join(values)
    return short(median(values)) + unit + (f" ({short(min(values))}–{short(max(values))})" if len(values) > 1 else "")


def table(head, rows):
    return "\n".join(f"| {' | '.join(cells)} |" for cells in [head, ["---"] * len(head), *rows])


def comparison(figures):
    """A table with a column for each side, and the median ratio to the first side of each figure."""
    labels = list({label: None for figure in figures.values() for label in figure["sides"]})
    rows = []
    for name, figure in figures.items():
        cells = {label: summary(values) for label, values in figure["sides"].items()}
        (_, reference), *others = figure["sides"].items()
        for label, values in others:
            if factors := ratios(reference, values):
                cells[label] += f" **{short(median(factors))} ×**"
        title = f"{name}: {ROWS[name]['unit']} {verdict(ROWS[name], figure)}" if name in ROWS else name
        rows.append([title, *(cells.get(label, "") for label in labels)])
    return table(["", *labels], rows)
