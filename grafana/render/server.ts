// Stands in for Grafana's server and its application shell, neither of which is on npm.
// grafana/README.md lists each piece with the file of Grafana that it follows.
import * as data from '@grafana/data';
import { PrometheusDatasource } from '@grafana/prometheus';
import { setAppEvents, setBackendSrv, setDataSourceSrv, setRunRequest, setTemplateSrv } from '@grafana/runtime';
import { sceneGraph } from '@grafana/scenes';
import { catchError, from, map, of } from 'rxjs';

const UID = 'broker-trio';

/** The name that the server gives a series. Without one, the browser shows its labels. */
function nameSeries(legend: string, labels: Record<string, string>, expr: string) {
  if (legend === '__auto') return Object.keys(labels).length ? '' : expr;
  return legend.replace(/\{\{\s*(.+?)\s*\}\}/g, (_, label) => labels[label] ?? '');
}

function toFrame(query: any, resultType: string, series: any, stepMs: number) {
  const samples: [number, string][] = series.values ?? [series.value];
  const name = nameSeries(query.legendFormat, series.metric, query.expr);
  const values = samples.map(([, text]) => Number(text.replace('Inf', 'Infinity')));
  const type = resultType === 'vector' ? 'numeric-multi' : 'timeseries-multi';
  return {
    schema: {
      refId: query.refId,
      meta: { type, typeVersion: [0, 1], custom: { resultType } },
      fields: [
        { name: 'Time', type: 'time', config: { interval: stepMs } },
        {
          name: series.metric.__name__ ?? 'Value',
          type: 'number',
          labels: series.metric,
          config: name ? { displayNameFromDS: name } : {},
        },
      ],
    },
    data: { values: [samples.map(([at]) => at * 1000), values] },
  };
}

async function runQuery(prometheus: string, scrapeS: number, query: any, fromMs: number, toMs: number) {
  const step = Math.max(scrapeS, Math.round(query.intervalMs / 1000));
  const expr = query.expr
    .replaceAll('$__rate_interval', `${Math.max(step + scrapeS, 4 * scrapeS)}s`)
    .replaceAll('$__range', `${Math.round((toMs - fromMs) / 1000)}s`);
  const align = (ms: number) => `${Math.floor(ms / 1000 / step) * step}`;
  const [path, span] = query.instant
    ? ['query', { time: `${toMs / 1000}` }]
    : ['query_range', { start: align(fromMs), end: align(toMs), step: `${step}` }];
  const body = new URLSearchParams({ query: expr, ...span });
  const response = await (await fetch(`${prometheus}/api/v1/${path}`, { method: 'POST', body })).json();
  if (response.status !== 'success') return { error: response.error, status: 400 };
  const { resultType, result } = response.data;
  const frames = result.map((series: any) => toFrame({ ...query, expr }, resultType, series, step * 1000));
  const empty = { schema: { refId: query.refId, meta: {}, fields: [] }, data: { values: [] } };
  return { status: 200, frames: frames.length ? frames : [empty] };
}

/** Serves the two routes that the data source calls: queries, and Prometheus' own API. */
async function respond(prometheus: string, scrapeS: number, request: any) {
  const [, resource] = request.url.split('/resources');
  if (resource) {
    const url = new URL(prometheus + resource);
    for (const [key, value] of Object.entries({ ...request.params, ...request.data })) {
      url.searchParams.append(key, `${value}`);
    }
    return (await fetch(url)).json();
  }
  const { queries, from: fromMs, to: toMs } = request.data;
  const run = async (query: any) => [query.refId, await runQuery(prometheus, scrapeS, query, +fromMs, +toMs)];
  return { results: Object.fromEntries(await Promise.all(queries.map(run))) };
}

/** The standard options that our dashboards set, and the fields that get each as a default. */
function registerStandardOptions() {
  const option = (id: string, process: any, shouldApply = (_: data.Field) => true): any => ({
    id, path: id, name: id, process, shouldApply,
  });
  data.standardFieldConfigEditorRegistry.setInit(() => [
    option('unit', data.stringOverrideProcessor),
    option('decimals', data.numberOverrideProcessor, (field) => field.type === data.FieldType.number),
    option('noValue', data.stringOverrideProcessor),
    option('color', data.identityOverrideProcessor),
    option('mappings', data.valueMappingsOverrideProcessor),
    option('thresholds', data.thresholdsOverrideProcessor),
  ]);
}

function registerTransformations() {
  const { mergeTransformer, joinByFieldTransformer, organizeFieldsTransformer } = data.standardTransformers;
  data.standardTransformersRegistry.setInit(() =>
    [mergeTransformer, joinByFieldTransformer, organizeFieldsTransformer].map((one: any): any => ({
      id: one.id,
      name: one.name,
      // Grafana 10 takes the transformer, and Grafana 13 a function that loads it.
      transformation: Object.assign(async () => one, { operator: one.operator, defaultOptions: one.defaultOptions }),
      defaultOptions: one.defaultOptions,
    })),
  );
}

/** Gives Grafana's libraries a data source that reads the Prometheus of the current dashboard. */
export function startServer(current: { prometheus: string; scene: any }, scrapeS: number) {
  registerStandardOptions();
  registerTransformations();
  const templates: any = {
    replace: (text: string, scoped: any, format: any) => sceneGraph.interpolate(current.scene, text, scoped, format),
    containsTemplate: (text = '') => text.includes('$'),
    getVariables: () => [],
    getAdhocFilters: () => [],
  };
  setTemplateSrv(templates);
  setAppEvents(new data.EventBusSrv());
  const send = async (request: any) => ({ status: 200, data: await respond(current.prometheus, scrapeS, request) });
  setBackendSrv({ fetch: (request: any) => from(send(request)) } as any);
  const settings: any = {
    id: 1, uid: UID, name: 'Broker Trio', type: 'prometheus', access: 'proxy', meta: { id: 'prometheus' },
    jsonData: { timeInterval: `${scrapeS}s`, httpMethod: 'POST' },
  };
  const get = async () => new PrometheusDatasource(settings, templates); // A new one has no cache.
  setDataSourceSrv({ get, getInstanceSettings: () => settings, getList: () => [settings] } as any);
  setRunRequest((target: any, request: any, query: any) => {
    const panelData = (state: data.LoadingState, series: any[], errors?: any[]) => ({
      state, series, errors, error: errors?.[0], request, timeRange: request.range,
    });
    return from<any>(query ? query(request) : target.query(request)).pipe(
      map((response: any) => panelData(response.state ?? data.LoadingState.Done, response.data, response.errors)),
      catchError((error) => of(panelData(data.LoadingState.Error, [], [{ message: `${error.stack}` }]))),
    ) as any;
  });
}
