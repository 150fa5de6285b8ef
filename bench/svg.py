"""Bar charts as SVG: panels in two columns, each with two bars."""

import html
from typing import NamedTuple

COLOURS = "#0969da", "#8c959f"
SMALL = 'font-size="12" fill="#57606a"'


class Panel(NamedTuple):
    title: str
    note: str
    unit: str
    bars: dict  # Label and value.


def text(x, y, content, attributes=""):
    return f'<text x="{x:.0f}" y="{y}" {attributes}>{html.escape(content)}</text>'


def draw_panel(x, y, panel, label_width, bar_width):
    """Yields the bars on a linear scale from zero."""
    yield text(x, y, panel.title, 'font-weight="bold"')
    yield text(x + 360, y, panel.note, f'text-anchor="end" {SMALL}')
    for top, colour, (label, value) in zip((y + 10, y + 34), COLOURS, panel.bars.items(), strict=True):
        width = max(1, bar_width * value / max(panel.bars.values()))
        digits = 0 if value >= 10 else 1 if value >= 1 else 2
        yield text(x, top + 14, label)
        yield f'<rect x="{x + label_width}" y="{top}" width="{width:.1f}" height="18" fill="{colour}"/>'
        yield text(x + label_width + 8 + width, top + 14, f"{value:,.{digits}f} {panel.unit}")


def chart(title, panels, footer, label_width=50, bar_width=230):
    """Yields the lines of the file."""
    bottom = 36 + (len(panels) + 1) // 2 * 92
    height = bottom + 18 * len(footer) + 2
    yield (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="820" height="{height}" viewBox="0 0 820 {height}"'
        ' role="img" font-family="Helvetica, Arial, sans-serif" font-size="14" fill="#1f2328">'
    )
    yield f"<title>{title}</title>"
    # With its own background, the chart is readable on light and dark pages.
    yield f'<rect x="0.5" y="0.5" width="819" height="{height - 1}" rx="8" fill="#f6f8fa" stroke="#d0d7de"/>'
    for number, panel in enumerate(panels):
        yield from draw_panel(24 + number % 2 * 412, 34 + number // 2 * 92, panel, label_width, bar_width)
    for number, line in enumerate(footer):
        yield text(24, bottom + 18 * number, line, SMALL)
    yield "</svg>\n"
