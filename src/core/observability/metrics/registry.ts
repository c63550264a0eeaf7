/**
 * The part of a Prometheus client's registry that is used, declared so that we depend on no client. The client writes the
 * text; Holdfast gives it collectors.
 */
import type { Labels } from '../observer.ts'
import type { Exemplar } from './series.ts'

/** A `Registry` of `@prometheus-io/client` or `prom-client`. */
export interface PrometheusRegistry {
  registerMetric(metric: never): void
  getSingleMetric(name: string): unknown
}

export interface Sample {
  readonly metricName?: string
  readonly labels: Readonly<Record<string, string | number>>
  /** The labels of all lines of a series. The client formats them once, and caches that by object identity. */
  readonly sharedLabels?: Labels
  readonly value: number
  readonly exemplar?: Exemplar | undefined
}

export interface Collector {
  /** Without the prefix and without `_total`. */
  readonly name: string
  readonly help: string
  readonly type: 'counter' | 'gauge' | 'histogram'
  /** How the client's `AggregatorRegistry` merges workers. Default `sum`. */
  readonly aggregator?: 'sum' | 'max'
  collect(): Promise<readonly Sample[]>
  reset?(): void
}

export const prefix = 'holdfast_'
export const noLabels: Labels = {}

export function register(registry: PrometheusRegistry, collector: Collector): void {
  const { help, type, aggregator = 'sum' } = collector
  const toMetricData = (values: readonly Sample[]): object => ({
    name: metric.name,
    help,
    type,
    aggregator,
    values,
  })
  const metric = {
    // A registry for OpenMetrics rewrites this field.
    name: prefix + collector.name + (type === 'counter' ? '_total' : ''),
    help,
    type,
    aggregator,
    getForPromString: async () => toMetricData(await collector.collect()),
    get: async () => toMetricData((await collector.collect()).map(withAllLabels)),
    reset: () => collector.reset?.(),
  }
  registry.registerMetric(metric as never)
}

function withAllLabels({ sharedLabels, ...sample }: Sample): Sample {
  return { ...sample, labels: { ...sample.labels, ...sharedLabels } }
}

/** In OpenMetrics a counter and a histogram of one name collide, and so do `x_count` and a histogram `x`. */
export function isTaken(registry: PrometheusRegistry, name: string): boolean {
  const suffixed = ['', '_total', '_count', '_sum', '_bucket'].map((suffix) => name + suffix)
  return [...suffixed, name.replace(/_(count|sum|bucket)$/, '')].some(
    (candidate) => registry.getSingleMetric(prefix + candidate) !== undefined,
  )
}
