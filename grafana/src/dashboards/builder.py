"""Builds Grafana dashboards: panels in rows on a grid of 24 columns, as plain dicts.

A dashboard is described by calls that each add a row or a panel:

    board = Dashboard("bt-x", "X", "What it answers.", variables=(…))
    board.row("Health")
    board.stat("Title", "What it says, and when it is bad.", q('sum(up{[c]})', "{{instance}}"), …)

The other modules of this package describe their dashboards with it. In a query, `[c]` stands for
the label matcher of the chosen cluster, and `[n]` for those of the chosen cluster and broker.
Panels flow from left to right and wrap; every panel has a title, a description and a unit. The
output has schema 39, which Grafana 10 takes as it is and newer releases migrate when they load it.
"""

import json
import zlib
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

Json = dict[str, Any]
SCHEMA: Final = 39
WIDTH: Final = 24
COLUMN_MIN_PX: Final = 80  # With Grafana's 150, the last columns of a table are out of sight.
WIDE_COLUMNS_PX: Final = {"Alert": 220, "Since": 160, "Instance": 150, "Nameserver": 150}
DATASOURCE: Final = {"type": "prometheus", "uid": "${datasource}"}
CLUSTER: Final = 'cluster="$cluster"'
NODE: Final = 'cluster="$cluster",node_id=~"$node"'
RATE: Final = "[$__rate_interval]"
"""The window of a rate: Grafana fits it to the panel and to the interval of scrapes."""
GREEN, AMBER, RED, BLUE = "green", "orange", "red", "blue"
PLAIN: Final = "text"
"""The theme's colour of text, for a value that is neither good nor bad."""
NO_DATA: Final[Json] = {
    "type": "special",
    "options": {"match": "null+nan", "result": {"text": "No data", "color": "gray"}},
}
"""Without this mapping a missing figure has the colour of the lowest threshold, often green."""
COLOURED_TEXT: Final[Json] = {"type": "color-text"}


class PanelQuery(NamedTuple):
    """One PromQL query of a panel, and the template that names its series in the legend."""

    expr: str
    legend: str = ""


def expanded(expr: str) -> str:
    """Replace `[c]` and `[n]` with the label matchers that they stand for."""
    return expr.replace("[c]", CLUSTER).replace("[n]", NODE)


def q(expr: str, legend: str = "") -> PanelQuery:
    """Make a panel's query from an expression that may contain `[c]` or `[n]`."""
    return PanelQuery(expanded(expr), legend)


def or_none(label: str, text: str = "none") -> str:
    """Return a query suffix that draws a line at 0 without series: an empty panel looks broken."""
    return f' or on () label_replace(vector(0), "{label}", "{text}", "", "")'


def panel_id(title: str) -> int:
    """Derive a panel's id from its title, so that an alert's link outlives layout changes."""
    return 1 + zlib.crc32(title.encode()) % 1_000_000


class Variable(NamedTuple):
    """A template variable: the values of `label` on `selector`; `many` adds All and several."""

    name: str
    label: str
    selector: str
    many: bool = True
    title: str = ""

    def to_json(self) -> Json:
        query = f"label_values({expanded(self.selector)}, {self.label})"
        found: Json = {
            "name": self.name,
            "label": self.title or self.name.capitalize(),
            "type": "query",
            "datasource": DATASOURCE,
            "definition": query,
            "query": {"query": query, "refId": f"variable-{self.name}"},
            "refresh": 2,
            "sort": 1,
            "multi": self.many,
            "includeAll": self.many,
        }
        if self.many:
            found |= {"allValue": ".*", "current": {"text": ["All"], "value": ["$__all"]}}
        return found


CLUSTER_VARIABLE: Final = Variable("cluster", "cluster", "brokertrio_build_info", many=False)
NODE_VARIABLE: Final = Variable("node", "node_id", "brokertrio_broker_info{[c]}", title="Broker")
DATASOURCE_VARIABLE: Final[Json] = {
    "name": "datasource",
    "label": "Data source",
    "type": "datasource",
    "query": "prometheus",
    # Without a choice, Grafana takes its default source or the first one.
    "current": {"text": "Broker Trio", "value": "broker-trio"},
    "refresh": 1,
}


EPOCHS: Final = (
    "Role changes",
    "changes(brokertrio_epoch{[c]}[1m]) > 0",
    "epoch changed at {{instance}}",
)
ORDERS: Final = (
    "Automatic failover actions",
    "increase(brokertrio_automatic_orders_total{[c]}[1m]) > 0",
    "{{instance}}: {{order}} ({{cause}})",
)
RESTARTS: Final = (
    "Restarts",
    "changes(process_start_time_seconds{[c]}[1m]) > 0",
    "{{instance}} restarted",
)
"""Annotations, which mark events in all graphs: a name, the query that finds them, and a text.

A master/slave pair's epoch grows when its roles change. An `order` is an automatic failover action.
"""


def steps(good: str, *limits: tuple[float, str]) -> list[Json]:
    """Return thresholds: `steps(GREEN, (1, RED))` is green below 1, and red from 1 on."""
    return [{"color": good, "value": None}, *[{"color": c, "value": v} for v, c in limits]]


@dataclass
class Dashboard:
    """One dashboard under construction; `to_json` is what is committed."""

    uid: str
    title: str
    description: str
    variables: tuple[Variable, ...] = (CLUSTER_VARIABLE, NODE_VARIABLE)
    annotations: tuple[tuple[str, str, str], ...] = ()
    panels: list[Json] = field(default_factory=list)
    _x: int = 0  # the next free column in the current line of panels
    _y: int = 0  # the top of that line
    _height: int = 0  # of its tallest panel
    _inner: int = 0  # how far below its top panels now go, when short ones are stacked
    _short_x: int = WIDTH  # the column at which its shorter panels begin

    def row(self, title: str) -> None:
        self._wrap()
        self._add({"type": "row", "title": title, "collapsed": False, "panels": []}, WIDTH, 1)
        self._wrap()

    def stat(
        self, title: str, text: str, *queries: PanelQuery, unit: str = "short", width: int = 4,
        thresholds: list[Json] | None = None, mappings: list[Json] | None = None, height: int = 4,
        decimals: int | None = None,
    ) -> None:  # fmt: skip
        """Add a panel with one or a few current values, coloured by their thresholds.

        The queries are instant. Over a range, a dead server's last figure would stay for an hour.
        """
        options = {
            "colorMode": "background" if thresholds else "value",
            "graphMode": "none",
            "reduceOptions": {"calcs": ["lastNotNull"], "fields": "", "values": False},
            "textMode": "value_and_name" if any(query.legend for query in queries) else "value",
        }
        self._panel(
            "stat", title, text, queries, unit, width, height, options, thresholds or steps(PLAIN),
            [*(mappings or []), NO_DATA], decimals=decimals,
        )  # fmt: skip
        for target in self.panels[-1]["targets"]:
            target |= {"instant": True, "range": False}

    def graph(
        self, title: str, text: str, *queries: PanelQuery, unit: str = "short", width: int = 8,
        thresholds: list[Json] | None = None, stack: bool = False, height: int = 8,
    ) -> None:  # fmt: skip
        """Lines over time; with thresholds, their areas are shown.

        The legend begins with the worst line: the highest, or the lowest where low is red.
        """
        options = {
            "legend": {
                "showLegend": True,
                "displayMode": "table",
                "placement": "bottom",
                "calcs": ["lastNotNull", "max"],
                "sortBy": "Last *",
                "sortDesc": not thresholds or thresholds[0]["color"] != RED,
            },
            "tooltip": {"mode": "multi", "sort": "desc"},
        }
        custom = {
            "drawStyle": "line",
            "lineWidth": 1,
            "fillOpacity": 40 if stack else 8,
            "showPoints": "never",
            "spanNulls": False,
            "stacking": {"mode": "normal" if stack else "none", "group": "A"},
            "thresholdsStyle": {"mode": "area" if thresholds else "off"},
            "axisSoftMin": 0,
            "axisSoftMax": 0.001 if unit == "s" else 1,  # Else the axis of a line at 0 goes to 100.
        }
        self._panel(
            "timeseries", title, text, queries, unit, width, height, options, thresholds,
            custom=custom,
        )  # fmt: skip

    def colour_by_highest(self, thresholds: list[Json]) -> None:
        """Give each line of the last graph the colour of its highest value."""
        defaults = self.panels[-1]["fieldConfig"]["defaults"]
        defaults["thresholds"]["steps"] = thresholds
        defaults["color"] = {"mode": "thresholds", "seriesBy": "max"}

    def colour_by_name(self, colours: dict[str, str]) -> None:
        """Give the lines of the last graph a colour each, by regular expressions of their names."""
        self.panels[-1]["fieldConfig"]["overrides"] = [
            {
                "matcher": {"id": "byRegexp", "options": pattern},
                "properties": [{"id": "color", "value": {"mode": "fixed", "fixedColor": colour}}],
            }
            for pattern, colour in colours.items()
        ]

    def timeline(
        self, title: str, text: str, *queries: PanelQuery, mappings: list[Json], width: int = 12,
        height: int = 6,
    ) -> None:  # fmt: skip
        """Add a panel with a coloured bar for each series, which shows its states over time."""
        options = {"mergeValues": True, "showValue": "auto", "rowHeight": 0.8}
        self._panel(
            "state-timeline", title, text, queries, "short", width, height, options, None, mappings,
            custom={"fillOpacity": 70, "lineWidth": 0},
        )  # fmt: skip

    def heatmap(
        self, title: str, text: str, query: PanelQuery, *, unit: str = "s", width: int = 8
    ) -> None:
        """A histogram's buckets over time."""
        options = {
            "calculate": False,
            "color": {"mode": "scheme", "scheme": "Oranges", "steps": 64},
            "yAxis": {"unit": unit},
        }
        self._panel("heatmap", title, text, (query,), unit, width, 8, options, None)
        self.panels[-1]["targets"][0]["format"] = "heatmap"

    def table(
        self, title: str, text: str, *queries: PanelQuery, unit: str = "short", width: int = 12,
        height: int = 8, names: dict[str, str] | None = None, hide: tuple[str, ...] = (),
        units: dict[str, str] | None = None, sort: tuple[str, ...] = (), join: str = "",
        thresholds: list[Json] | None = None, words: dict[str, list[Json]] | None = None,
    ) -> None:  # fmt: skip
        """Add a table of current values. `names` renames its columns and sets their order.

        `hide` leaves some out, `join` joins queries, `words` maps a column's values to words and
        colours; `sort` are columns, the biggest first where one begins with a minus.
        """
        options: Json = {"showHeader": True, "cellHeight": "sm"}
        options["sortBy"] = [
            {"displayName": one.removeprefix("-"), "desc": one.startswith("-")} for one in sort
        ]
        self._panel(
            "table", title, text, queries, unit, width, height, options, thresholds or steps(PLAIN),
            custom={"minWidth": COLUMN_MIN_PX},
        )  # fmt: skip
        panel = self.panels[-1]
        for target in panel["targets"]:
            target |= {"format": "table", "instant": True, "range": False}
        how = {"id": "joinByField", "options": {"byField": join, "mode": "outer"}}
        order = {name: index for index, name in enumerate(names or {})}
        excluded = dict.fromkeys(("Time", *[f"Time {n}" for n in range(1, 9)], *hide), True)
        panel["transformations"] = [
            how if join else {"id": "merge", "options": {}},
            {
                "id": "organize",
                "options": {
                    "excludeByName": excluded,
                    "renameByName": names or {},
                    "indexByName": order,
                },
            },
        ]
        coloured = {"custom.cellOptions": COLOURED_TEXT}
        panel["fieldConfig"]["overrides"] = [
            # Grafana gives the default unit to labels too, and shows a name as a date or as NaN.
            _override("byType", "string", unit="string"),
            *([_override("byType", "number", **coloured)] if thresholds else []),
            *[
                _override("byName", name, **{"custom.minWidth": pixels})
                for name, pixels in WIDE_COLUMNS_PX.items()
                if name in (names or {}).values()
            ],
            *[_override("byName", name, unit=one) for name, one in (units or {}).items()],
            *[
                _override("byName", name, mappings=one, **coloured)
                for name, one in (words or {}).items()
            ],
        ]

    def _panel(  # noqa: PLR0917
        self, kind: str, title: str, text: str, queries: tuple[PanelQuery, ...], unit: str, width: int,
        height: int, options: Json, thresholds: list[Json] | None,
        mappings: list[Json] | None = None, custom: Json | None = None, decimals: int | None = None,
    ) -> None:  # fmt: skip
        defaults: Json = {"unit": unit, "mappings": mappings or [], "custom": custom or {}}
        if decimals is not None:
            defaults["decimals"] = decimals
        defaults["thresholds"] = {"mode": "absolute", "steps": thresholds or steps(GREEN)}
        defaults["color"] = {
            "mode": "thresholds" if kind in {"stat", "table"} else "palette-classic"
        }
        targets = [
            {
                "refId": chr(ord("A") + number),
                "datasource": DATASOURCE,
                "expr": query.expr,
                "legendFormat": query.legend or "__auto",
                "range": True,
            }
            for number, query in enumerate(queries)
        ]
        panel = {
            "type": kind,
            "title": title,
            "description": text,
            "datasource": DATASOURCE,
            "targets": targets,
            "fieldConfig": {"defaults": defaults, "overrides": []},
            "options": options,
        }
        self._add(panel, width, height)

    def _add(self, panel: Json, width: int, height: int) -> None:
        """Place a panel beside the last, below this line's shorter ones, or on a new line."""
        if self._x + width > WIDTH:
            if self._short_x + width <= WIDTH and self._inner + 2 * height <= self._height:
                self._x, self._inner = self._short_x, self._inner + height
            else:
                self._wrap()
        position = {"x": self._x, "y": self._y + self._inner, "w": width, "h": height}
        name = f"row {panel['title']}" if panel["type"] == "row" else panel["title"]
        self.panels.append({"id": panel_id(name), "gridPos": position, **panel})
        if height < self._height and self._short_x == WIDTH:
            self._short_x = self._x
        self._x += width
        self._height = max(self._height, height)

    def _wrap(self) -> None:
        self._x, self._y, self._height = 0, self._y + self._height, 0
        self._inner, self._short_x = 0, WIDTH

    def to_json(self) -> Json:
        return {
            "uid": self.uid,
            "title": self.title,
            "description": self.description,
            "tags": ["broker-trio"],
            "schemaVersion": SCHEMA,
            "version": 1,
            "editable": False,
            "graphTooltip": 1,
            "refresh": "15s",
            "time": {"from": "now-1h", "to": "now"},
            "timezone": "browser",
            "templating": {
                "list": [DATASOURCE_VARIABLE, *[one.to_json() for one in self.variables]]
            },
            "annotations": {"list": [_annotation(*one) for one in self.annotations]},
            "links": [
                {
                    "type": "dashboards",
                    "title": "Broker Trio",
                    "tags": ["broker-trio"],
                    "asDropdown": True,
                    "includeVars": True,
                    "keepTime": True,
                }
            ],
            "panels": self.panels,
        }

    def text(self) -> str:
        """The committed file."""
        return json.dumps(self.to_json(), indent=1, ensure_ascii=False) + "\n"


def _override(matcher: str, columns: str, **properties: Any) -> Json:
    """Options for the columns of a table that have a name or a type."""
    return {
        "matcher": {"id": matcher, "options": columns},
        "properties": [{"id": name, "value": value} for name, value in properties.items()],
    }


def _annotation(name: str, expr: str, title: str) -> Json:
    return {
        "name": name,
        "datasource": DATASOURCE,
        "enable": True,
        "expr": expanded(expr),
        "iconColor": "purple",
        "titleFormat": title,
        "step": "15s",
    }


def states(**names: tuple[float, str]) -> list[Json]:
    """Return value mappings: `states(not_ready=(0, RED))` shows 0 as a red "not ready"."""
    return _mappings(
        {f"{value:g}": (text.replace("_", " "), colour) for text, (value, colour) in names.items()}
    )


def words(**colours: str) -> list[Json]:
    """Return value mappings that only colour texts: `words(page=RED)` shows "page" in red."""
    return _mappings({text: (text, colour) for text, colour in colours.items()})


def _mappings(found: dict[str, tuple[str, str]]) -> list[Json]:
    """Text and colour of each value."""
    options = {
        value: {"text": text, "color": colour, "index": index}
        for index, (value, (text, colour)) in enumerate(found.items())
    }
    return [{"type": "value", "options": options}]
