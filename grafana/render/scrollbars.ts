// @grafana/ui imports this CommonJS package by a default export, which esbuild would not unwrap.
export { default } from './node_modules/react-custom-scrollbars-2';
