// Hands a dashboard's JSON to @grafana/scenes, with which Grafana itself runs dashboards.
import { LoadingState, ThemeContext } from '@grafana/data';
import { config } from '@grafana/runtime';
import {
  EmbeddedScene, QueryVariable, SceneDataTransformer, SceneFlexLayout, SceneQueryRunner, SceneTimeRange,
  SceneVariableSet, VizPanel,
} from '@grafana/scenes';
import { GlobalStyles } from '@grafana/ui';
import React from 'react';
import { createRoot } from 'react-dom/client';
import 'uplot/dist/uPlot.min.css';
import { displayed, registerPanels } from './panels';
import { startServer } from './server';

const [COLUMNS, CELL_PX, GAP_PX] = [24, 38, 8];
const SCRAPE_INTERVAL_S = 2; // as in tests/interop/monitored.py

function toVariable({ name, query, datasource, multi, includeAll, allValue, current, sort }: any) {
  const chosen = current ? { value: current.value, text: current.text } : {};
  return new QueryVariable({ name, query, datasource, isMulti: multi, includeAll, allValue, sort, ...chosen });
}

function toPanel({ id, type, title, options, fieldConfig, datasource, targets, transformations = [] }: any) {
  const $data = new SceneQueryRunner({ datasource, queries: targets, maxDataPointsFromWidth: true });
  return new VizPanel({
    key: `panel-${id}`, pluginId: type, title, options, fieldConfig,
    $data: new SceneDataTransformer({ $data, transformations }),
  });
}

function Dashboard({ board, panels, caption }: any) {
  const rows = Math.max(...board.panels.map(({ gridPos }: any) => gridPos.y + gridPos.h));
  const place = ({ x, y, w, h }: any): React.CSSProperties => ({
    position: 'absolute', padding: GAP_PX / 2,
    left: `${(100 * x) / COLUMNS}%`, width: `${(100 * w) / COLUMNS}%`, top: y * CELL_PX, height: h * CELL_PX,
  });
  return (
    <main style={{ padding: GAP_PX }}>
      <h2>{board.title}</h2>
      <div style={{ position: 'relative', height: rows * CELL_PX }}>
        {board.panels.map(({ id, title, gridPos }: any) => {
          const panel = panels.get(id);
          return <div key={id} style={place(gridPos)}>{panel ? <panel.Component model={panel} /> : <h5>{title}</h5>}</div>;
        })}
      </div>
      <footer style={{ padding: GAP_PX, color: config.theme2.colors.text.secondary }}>{caption}</footer>
    </main>
  );
}

const current: any = {};
const root = createRoot(document.getElementById('root')!);
startServer(current, SCRAPE_INTERVAL_S);
registerPanels();

/** Draws a dashboard. From then on, `readPanels` returns what its panels display. */
(window as any).showDashboard = ({ board, prometheus, from, to, caption }: any) => {
  const withData = board.panels.filter((panel: any) => panel.type !== 'row');
  const panels = new Map<number, VizPanel>(withData.map((panel: any) => [panel.id, toPanel(panel)]));
  const variables = board.templating.list.filter((one: any) => one.type === 'query').map(toVariable);
  const scene = new EmbeddedScene({
    $timeRange: new SceneTimeRange({ from, to, timeZone: 'utc' }),
    $variables: new SceneVariableSet({ variables }),
    body: new SceneFlexLayout({ children: [...panels.values()] as any }),
  });
  Object.assign(current, { prometheus, scene });
  scene.activate();
  scene.state.body.activate(); // It is not drawn, but tells its panels when variables have loaded.
  root.render(
    <ThemeContext.Provider value={config.theme2}>
      <GlobalStyles />
      <Dashboard key={scene.state.key} {...{ board, panels, caption }} />
    </ThemeContext.Provider>,
  );
  (window as any).readPanels = () =>
    [...panels].map(([id, { state }]) => {
      const { data } = state.$data!.state;
      const errors = [...(data?.errors ?? []), ...variables.map((one: any) => one.state.error).filter(Boolean)];
      const shown = displayed[state.title];
      const isDrawn = data?.state === LoadingState.Done && shown?.request === data.request?.requestId;
      return { ...shown, id, errors: errors.map((one) => one.message ?? one), isLoaded: isDrawn || errors.length > 0 };
    });
};
