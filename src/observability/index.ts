export type { LogStats } from '../log-collector/collector.ts'
export type { LogSource } from '../log-collector/files/sources.ts'
export type { LogLevel } from '../log-collector/line-parser.ts'
export type { LogFilter } from '../log-collector/line-query.ts'
export type { LogLine } from '../log-collector/line-search.ts'
export { type Logs, type LogsOptions, logs } from '../log-collector/logs.ts'
export { type AlertOptions, alert } from './alerts/alert.ts'
export type { AlertNotification, AlertReceiver } from './alerts/notifications.ts'
export { type BurnRateOptions, burnRate, eventCount } from './alerts/windows.ts'
export type { EventLevel } from './event-catalogue.ts'
export { type ConsoleTarget, type LoggerTarget, logger } from './logger.ts'
export type { PrometheusOptions } from './metrics/instruments.ts'
export { type Metric, metric } from './metrics/metric.ts'
export { prometheus } from './metrics/prometheus.ts'
export type { PrometheusRegistry } from './metrics/registry.ts'
export type { Fields, Labels, Observer, Span, SpanOptions } from './observer.ts'
export { silentObserver, tellAll } from './observer.ts'
export { type OpenTelemetryApi, openTelemetry } from './open-telemetry/open-telemetry.ts'
export { allowInspector } from './profiling/inspector.ts'
export { type ProfileOptions, profile } from './profiling/profile.ts'
export { span } from './span.ts'
export type {
  FoundTrace,
  RecordedSpan,
  RecordedTrace,
  TraceQuery,
} from './tracing/recorded-trace.ts'
export {
  type TraceRecorder,
  type TraceRecorderOptions,
  traceRecorder,
} from './tracing/recorder/trace-recorder.ts'
