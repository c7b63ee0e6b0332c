// Stands in for Grafana's five panel plugins, which are not on npm. Each gets frames to which
// Grafana has applied the panel's options, draws them, and reports the texts and colours.
import {
  FieldType, formattedValueToString, getDisplayProcessor, getDisplayValueAlignmentFactors,
  getFieldDisplayName, getFieldDisplayValues, getFieldSeriesColor, LoadingState, PanelPlugin, reduceField,
} from '@grafana/data';
import { config, setPluginImportUtils } from '@grafana/runtime';
import { BigValue, ErrorBoundary, Table, TimeSeries, VizRepeater } from '@grafana/ui';
import React from 'react';

/** What each panel displays, by its title. */
export const displayed: Record<string, any> = {};
const report = (title: string, data: any, shown: object) => {
  displayed[title] = { ...shown, request: data.state === LoadingState.Done && data.request.requestId };
};
const theme = config.theme2;
const STATE_COLOURS = Object.fromEntries(
  ['green', 'orange', 'red', 'blue'].map((name) => [theme.visualization.getColorByName(name), name]),
);
const AXIS_PX = 24;

const describe = (query: string, name: string, value: any, isColoured: boolean) => ({
  query,
  name,
  text: formattedValueToString(value),
  colour: isColoured ? STATE_COLOURS[value.color] ?? value.color ?? null : null,
});
const numberFields = (frames: any[]) =>
  frames.flatMap((frame) =>
    frame.fields
      .filter((field: any) => field.type === FieldType.number)
      .map((field: any) => ({ field, query: frame.refId, times: frame.fields[0], name: getFieldDisplayName(field, frame, frames) })),
  );
const NoData = () => <div style={{ textAlign: 'center', paddingTop: 32, color: theme.colors.text.secondary }}>No data</div>;

function Stat({ title, data, options, fieldConfig, replaceVariables, timeZone, width, height }: any) {
  const { reduceOptions, colorMode, graphMode } = options;
  const values = getFieldDisplayValues({
    data: data.series, reduceOptions, fieldConfig, replaceVariables, theme, timeZone, sparkline: graphMode !== 'none',
  });
  const isNamed = options.textMode === 'value_and_name' || values.length > 1;
  const read = ({ display, view }: any) =>
    describe(view?.dataFrame.refId ?? '', isNamed ? display.title ?? '' : '', display, colorMode !== 'none');
  report(title, data, { values: values.map(read) });
  const renderValue = ({ value, ...size }: any) => (
    <BigValue {...size} value={value.display} sparkline={value.sparkline} {...{ theme, colorMode, graphMode }} textMode={options.textMode} />
  );
  return (
    <VizRepeater
      getValues={() => values} getAlignmentFactors={getDisplayValueAlignmentFactors} renderValue={renderValue}
      {...{ width, height }} source={data} renderCounter={0} itemSpacing={3} autoGrid orientation={'auto' as any}
    />
  );
}

function TablePanel({ title, data, options, width, height }: any) {
  const [frame] = data.series;
  const readCell = (field: any, row: number) => {
    const isLabel = field.type === FieldType.string;
    const query = isLabel ? '' : field.name.split('#')[1] ?? 'A';
    const isColoured = field.config.custom?.cellOptions?.type === 'color-text';
    const cell = describe(query, getFieldDisplayName(field, frame), field.display(field.values[row]), isColoured);
    return { ...cell, label: isLabel ? field.values[row] ?? '' : null };
  };
  const rows = Array.from({ length: frame?.length ?? 0 }, (_, row) => frame.fields.map((field: any) => readCell(field, row)));
  report(title, data, { rows, frames: data.series.length });
  if (!rows.length) return <NoData />;
  return <Table data={frame} {...{ width, height }} initialSortBy={options.sortBy} cellHeight={options.cellHeight} />;
}

function Graph({ title, data, options, timeRange, timeZone, width, height }: any) {
  const lines = numberFields(data.series);
  report(title, data, {
    values: lines.map(({ field, query, name }) => {
      const last = reduceField({ field, reducers: ['lastNotNull'] }).lastNotNull;
      return describe(query, name, { ...field.display(last), color: getFieldSeriesColor(field, theme).color }, true);
    }),
  });
  if (!lines.length) return <NoData />;
  const toGap = (value: number) => (Number.isFinite(value) ? value : null);
  const withGaps = (field: any) => ({ ...field, values: field.values.map(toGap) });
  const frames = data.series.filter((frame: any) => frame.length).map((frame: any) => ({ ...frame, fields: frame.fields.map(withGaps) }));
  return <TimeSeries {...{ frames, timeRange, timeZone, width, height, options }} legend={options.legend} structureRev={data.structureRev} />;
}

/** Draws rows of coloured cells. Grafana's own drawing of timelines and heatmaps is not on npm. */
function Bands({ rows, paint, labelEvery = 1, timeRange, width, height }: any) {
  const [from, to] = [timeRange.from.valueOf(), timeRange.to.valueOf()];
  const left = 16 + 7 * Math.max(...rows.map((row: any) => row.name.length));
  const rowPx = Math.min(44, (height - AXIS_PX) / rows.length);
  const x = (ms: number) => left + (Math.max(0, ms - from) / (to - from)) * (width - left);
  return (
    <svg width={width} height={height} fontSize={12} fill={theme.colors.text.primary} shapeRendering="crispEdges">
      {rows.map(({ field, times, name, text }: any, row: number) => (
        <g key={row} transform={`translate(0 ${row * rowPx})`}>
          {row % labelEvery === 0 && <text y={rowPx / 2 + 4}>{name}</text>}
          {times.values.map((at: number, index: number) => (
            <rect key={at} x={x(at)} width={x(at + times.config.interval) - x(at)} height={0.85 * rowPx} {...paint(field, field.values[index])} />
          ))}
          <text x={x(times.values.at(-1)) - 6} y={rowPx / 2} textAnchor="end">{text}</text>
        </g>
      ))}
      <text x={left} y={height - 6}>{timeRange.from.format('HH:mm:ss')}</text>
      <text x={width} y={height - 6} textAnchor="end">{timeRange.to.format('HH:mm:ss')}</text>
    </svg>
  );
}

function Timeline(props: any) {
  const rows = numberFields(props.data.series).map(({ field, times, query, name }) => {
    const hasEnded = times.values.at(-1) + times.config.interval <= props.timeRange.to.valueOf();
    const state = hasEnded ? { text: '' } : field.display(field.values.at(-1));
    return { field, times, ...describe(query, name, state, true) };
  });
  report(props.title, props.data, { values: rows.map(({ query, name, text, colour }) => ({ query, name, text, colour })) });
  const paint = (field: any, value: number) => ({ fill: field.display(value).color, opacity: 0.7 });
  return rows.length ? <Bands {...props} rows={rows} paint={paint} /> : <NoData />;
}

function Heatmap(props: any) {
  const display = getDisplayProcessor({ field: { type: FieldType.number, config: props.options.yAxis }, theme });
  const nameBound = (bound: string) => (bound === '+Inf' ? bound : formattedValueToString(display(Number(bound))));
  const rows = numberFields(props.data.series).map((row) => ({ ...row, name: nameBound(row.name) })).reverse();
  report(props.title, props.data, { values: rows.map(({ query, name }) => ({ query, name, text: name, colour: null })) });
  const most = Math.max(...rows.flatMap((row) => row.field.values));
  const paint = (_: any, value: number) => ({ fill: 'darkorange', opacity: value > 0 ? 0.1 + (0.9 * value) / most : 0 });
  return rows.length ? <Bands {...props} rows={rows} paint={paint} labelEvery={2} /> : <NoData />;
}

const GRAPH_OPTIONS = ['drawStyle', 'lineWidth', 'fillOpacity', 'showPoints', 'spanNulls', 'stacking', 'thresholdsStyle', 'axisSoftMin', 'axisSoftMax'];
const PANELS: Record<string, [any, string[]]> = {
  stat: [Stat, []],
  table: [TablePanel, ['cellOptions', 'minWidth']],
  timeseries: [Graph, GRAPH_OPTIONS],
  'state-timeline': [Timeline, []],
  heatmap: [Heatmap, []],
};

/** Grafana would show a panel's crash inside the panel, and go on. */
const withCrashReport = (Panel: any) => (props: any) => (
  <ErrorBoundary onError={(error) => setTimeout(() => { throw error; })}>
    {({ error }) => (error ? null : <Panel {...props} />)}
  </ErrorBoundary>
);

export function registerPanels() {
  const plugins = Object.entries(PANELS).map(([id, [component, options]]) => {
    const plugin = new PanelPlugin(withCrashReport(component)).useFieldConfig({
      standardOptions: { color: { settings: { byValueSupport: true, bySeriesSupport: true } } } as any,
      useCustomConfig: (builder: any) =>
        options.forEach((path) => builder.addCustomEditor({ id: path, path, name: path, process: (value: any) => value, shouldApply: () => true })),
    });
    plugin.meta = { id, info: { version: '' } } as any;
    return plugin;
  });
  const find = (id: string) => plugins.find((plugin) => plugin.meta.id === id)!;
  setPluginImportUtils({ getPanelPluginFromCache: find, importPanelPlugin: async (id: string) => find(id) });
}
