"""The JSON file with the last result of each row, and how a result compares with its limit."""
import json
from statistics import median

from .peers import short


def load(file):
    return json.loads(file.read_text()) if file.exists() else {}


def store(file, name, result):
    rounded = json.loads(json.dumps(result), parse_float=lambda text: float(f"{float(text):.4g}"))
    lines = [f' "{key}": {json.dumps(value)}' for key, value in sorted((load(file) | {name: rounded}).items())]
    file.write_text("{\n" + ",\n".join(lines) + "\n}\n")


def rounds(result):
    """The ratio within each round, or the figure itself if the row has no reference."""
    if "reference" not in result:
        return result["measured"]
    return [measured / reference for measured, reference in zip(result["measured"], result["reference"])]


def holds(result):
    if "error" in result:
        return False
    if result["limit"] is None:
        return True
    figure = median(rounds(result))
    return figure >= result["limit"] if result["more_is_better"] else figure <= result["limit"]


def cells(result):
    """The measured figure, the reference, the ratio, and the limit with the verdict."""
    if "error" in result:
        return "", "", "", f"failed: {result['error']}"
    if "phases" in result:
        summary = f"{result['records']:,} records, slowest write {short(result['longest_write_secs'])} s"
        return summary, "", "", "nothing lost: met"
    measured = f"{short(median(result['measured']))} {result['unit']}"
    if "reference" not in result:
        return measured, "", "", verdict(result, result["unit"])
    ratios = rounds(result)
    spread = f" ({short(min(ratios))}–{short(max(ratios))})" if len(ratios) > 1 else ""
    reference = f"{result['against']}: {short(median(result['reference']))} {result['unit']}"
    return measured, reference, f"{short(median(ratios))} ×{spread}", verdict(result, "×")


def verdict(result, unit):
    if result["limit"] is None:
        return ""
    kind, sign = "required" if result["required"] else "aim", "≥" if result["more_is_better"] else "≤"
    return f"{kind} {sign} {result['limit']} {unit}: {'met' if holds(result) else 'missed'}"


def line(name, result):
    return "{:20} {:>16}  {:36} {:22} {}".format(name, *cells(result)).rstrip()
