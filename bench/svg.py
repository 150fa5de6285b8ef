"""Charts as SVG, with panels in two columns. A panel has two bars, or lines over time."""

import html
import math
from typing import NamedTuple

COLOURS = "#0969da", "#8c959f"
LINE_COLOURS = "#0969da", "#1a7f37", "#bf8700", "#8250df"
PLOT_WIDTH, PLOT_HEIGHT = 320, 110
MARK = 'stroke="#cf222e" stroke-opacity="0.5" stroke-dasharray="2 3"'
SMALL = 'font-size="12" fill="#57606a"'


class Panel(NamedTuple):
    title: str
    note: str
    unit: str
    bars: dict  # Label and value.


class Plot(NamedTuple):
    title: str
    lines: dict  # Label, and pairs of minute and value.
    is_logarithmic: bool = False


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


def draw_plot(x, y, plot, marks, minutes):
    """Yields the lines, and a dashed vertical line at each mark."""
    left, bottom = x + 44, y + 28 + PLOT_HEIGHT
    values = [value for points in plot.lines.values() for _, value in points]
    ticks = logarithmic_ticks(values) if plot.is_logarithmic else linear_ticks(values)
    scale = math.log if plot.is_logarithmic else float

    def height(value):
        return PLOT_HEIGHT * (scale(value) - scale(ticks[0])) / (scale(ticks[-1]) - scale(ticks[0]))

    def position(minute, value):
        return f"{left + PLOT_WIDTH * minute / minutes:.1f},{bottom - height(value):.1f}"

    def line(points, attributes):
        return f'<polyline points="{" ".join(position(*point) for point in points)}" fill="none" {attributes}/>'

    yield text(x, y, plot.title, 'font-weight="bold"')
    for value in ticks:
        yield line([(0, value), (minutes, value)], 'stroke="#d0d7de"')
        yield text(left - 6, bottom + 4 - round(height(value)), f"{value:,g}", f'text-anchor="end" {SMALL}')
    yield text(left, bottom + 15, "0", SMALL)
    yield text(left + PLOT_WIDTH, bottom + 15, f"{minutes:,.0f} minutes", f'text-anchor="end" {SMALL}')
    for minute in marks:
        yield line([(minute, ticks[0]), (minute, ticks[-1])], MARK)
    for number, (colour, (label, points)) in enumerate(zip(LINE_COLOURS, plot.lines.items())):
        yield text(left + 70 * number, y + 18, label, f'font-size="12" fill="{colour}"')
        yield line(points, f'stroke="{colour}"')


def linear_ticks(values):
    power = 10 ** math.floor(math.log10(max(values) or 1))
    top = next(step * power for step in (1, 1.5, 2, 3, 4, 6, 8, 10) if step * power >= max(values))
    return [0, top / 2, top]


def logarithmic_ticks(values):
    return [10**power for power in range(math.floor(math.log10(min(values))), math.floor(math.log10(max(values))) + 2)]


def chart(title, panels, footer, label_width=50, bar_width=230):
    return frame(title, panels, footer, 92, lambda x, y, panel: draw_panel(x, y, panel, label_width, bar_width))


def time_chart(title, plots, footer, marks):
    """`marks` are minutes."""
    minutes = max(*marks, 0, *(points[-1][0] for plot in plots for points in plot.lines.values()))
    return frame(title, plots, footer, PLOT_HEIGHT + 72, lambda x, y, plot: draw_plot(x, y, plot, marks, minutes))


def frame(title, panels, footer, panel_height, draw):
    """Yields the lines of the file."""
    bottom = 36 + (len(panels) + 1) // 2 * panel_height
    height = bottom + 18 * len(footer) + 2
    yield (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="820" height="{height}" viewBox="0 0 820 {height}"'
        ' role="img" font-family="Helvetica, Arial, sans-serif" font-size="14" fill="#1f2328">'
    )
    yield f"<title>{title}</title>"
    # With its own background, the chart is readable on light and dark pages.
    yield f'<rect x="0.5" y="0.5" width="819" height="{height - 1}" rx="8" fill="#f6f8fa" stroke="#d0d7de"/>'
    for number, panel in enumerate(panels):
        yield from draw(24 + number % 2 * 412, 34 + number // 2 * panel_height, panel)
    for number, line in enumerate(footer):
        yield text(24, bottom + 18 * number, line, SMALL)
    yield "</svg>\n"
