export { type AlertOptions, alert } from '../core/observability/alerts/alert.ts'
export type {
  AlertNotification,
  AlertReceiver,
} from '../core/observability/alerts/notifications.ts'
export { type BurnRateOptions, burnRate, eventCount } from '../core/observability/alerts/windows.ts'
export type { EventLevel } from '../core/observability/event-catalogue.ts'
export { type ConsoleTarget, type LoggerTarget, logger } from '../core/observability/logger.ts'
export type { PrometheusOptions } from '../core/observability/metrics/instruments.ts'
export { type Metric, metric } from '../core/observability/metrics/metric.ts'
export { prometheus } from '../core/observability/metrics/prometheus.ts'
export type { PrometheusRegistry } from '../core/observability/metrics/registry.ts'
export type { Fields, Labels, Observer, Span, SpanOptions } from '../core/observability/observer.ts'
export { silentObserver, tellAll } from '../core/observability/observer.ts'
export {
  type OpenTelemetryApi,
  openTelemetry,
} from '../core/observability/open-telemetry/open-telemetry.ts'
export { allowInspector } from '../core/observability/profiling/inspector.ts'
export { type ProfileOptions, profile } from '../core/observability/profiling/profile.ts'
export { span } from '../core/observability/span.ts'
export type {
  FoundTrace,
  RecordedSpan,
  RecordedTrace,
  TraceQuery,
} from '../core/observability/tracing/recorded-trace.ts'
export {
  type TraceRecorder,
  type TraceRecorderOptions,
  traceRecorder,
} from '../core/observability/tracing/recorder/trace-recorder.ts'
export type { LogStats } from '../features/logs/collector.ts'
export type { LogSource } from '../features/logs/files/sources.ts'
export type { LogLevel } from '../features/logs/line-parser.ts'
export type { LogFilter } from '../features/logs/line-query.ts'
export type { LogLine } from '../features/logs/line-search.ts'
export { type Logs, type LogsOptions, logs } from '../features/logs/logs.ts'
