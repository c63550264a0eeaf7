/**
 * Counters and histograms, made when their name is first used. Both are cumulative from the start of the process and a scrape
 * resets nothing, so any number of servers can read them, and those of many processes can be added up.
 */
import type { Runtime } from '../../runtime/runtime.ts'
import { sleep } from '../../runtime/sleep.ts'
import type { Labels, Observer } from '../observer.ts'
import { isTaken, type PrometheusRegistry, prefix, register, type Sample } from './registry.ts'
import { type Series, SeriesTable, snakeCase } from './series.ts'

export interface PrometheusOptions {
  /**
   * The cardinality limit of one metric. Further label sets are added to `{overflow="true"}`. Range: 1 to 100_000.
   * @defaultValue 1_000
   */
  readonly seriesMax?: number
  /**
   * The upper bounds of histograms, by name and in the unit of the name: `{ rpcCallMs: [50, 300] }`. Range: 1 to 100
   * rising bounds each.
   * @defaultValue 21 doubling bounds from 0.25 ms, 64 bytes or 1
   */
  readonly buckets?: Readonly<Record<string, readonly number[]>>
  /** Returns the id of the active trace. It becomes an exemplar if the registry writes OpenMetrics. */
  readonly traceId?: () => string | undefined
}

export interface MetricsContext extends PrometheusOptions, Pick<Runtime, 'clock' | 'timers'> {
  readonly registry: PrometheusRegistry
  readonly seriesMax: number
}

export type Instruments = Pick<Observer, 'count' | 'measure'>

interface Instrument {
  readonly table: SeriesTable
  readonly bounds: readonly number[]
}

/** Further names are counted as `metricValuesDropped`. */
const namesMax = 500
/** A metric with more lines is formatted in its own event loop tick. */
const linesPerTick = 200

export function createInstruments(context: MetricsContext): Instruments {
  const { registry, seriesMax, clock, timers, traceId } = context
  const byType = {
    counter: new Map<string, Instrument>(),
    histogram: new Map<string, Instrument>(),
  }
  const buckets = new Map(Object.entries(context.buckets ?? {}))
  let nextTick = Promise.resolve()

  function create(type: keyof typeof byType, rawName: string): Instrument | undefined {
    const name = snakeCase(rawName.replace(/Ms$/, 'Seconds')).replace(/_total$/, '')
    const isFull = byType.counter.size + byType.histogram.size >= namesMax
    if (isFull || isTaken(registry, name)) return undefined
    const divisor = rawName.endsWith('Ms') ? 1_000 : 1
    const bounds = type === 'counter' ? [] : [...(buckets.get(rawName) ?? doublingBounds(rawName))]
    const table = new SeriesTable(seriesMax, bounds.length + 1)
    register(registry, {
      name,
      type,
      help: `The ${type} ${name.replaceAll('_', ' ')}, since this process started.`,
      reset: () => table.clear(),
      async collect() {
        const all = table.collect(clock.monotonicMs())
        if (all.length * (bounds.length + 1) > linesPerTick) {
          nextTick = nextTick.then(() => sleep(timers, 1))
          await nextTick
        }
        return type === 'counter'
          ? all.map(({ labels, value }) => ({ labels, value: value / divisor }))
          : all.flatMap((series) => histogramSamples(prefix + name, series, bounds, divisor))
      },
    })
    return byType[type].set(rawName, { table, bounds }).get(rawName)
  }

  const dropped = create('counter', 'metricValuesDropped')
  function drop(by = 1): void {
    if (dropped !== undefined) dropped.table.use(undefined).value += by
  }
  drop(0)

  function keepExemplar({ exemplars }: Series, index: number, value: number): void {
    if (exemplars[index]?.isScraped === false) return
    const id = traceId?.()
    if (typeof id !== 'string' || id.length > 64) return
    const timestamp = clock.wallMs() / 1_000
    exemplars[index] = { labelSet: { trace_id: id }, value, timestamp, isScraped: false }
  }

  return {
    count(name: string, labels?: Labels, by = 1) {
      const counter = byType.counter.get(name) ?? create('counter', name)
      if (counter === undefined || !Number.isFinite(by) || by < 0) return drop()
      counter.table.use(labels).value += by
    },
    measure(name, value, labels) {
      const histogram = byType.histogram.get(name) ?? create('histogram', name)
      if (histogram === undefined || !Number.isFinite(value) || value < 0) return drop()
      const { table, bounds } = histogram
      const series = table.use(labels)
      let index = 0
      while (index < bounds.length && value > (bounds[index] as number)) index++
      series.buckets[index] = (series.buckets[index] as number) + 1
      series.value += value
      if (traceId !== undefined) keepExemplar(series, index, value)
    },
  }
}

export function doublingBounds(name: string): readonly number[] {
  let least = 1
  if (name.endsWith('Ms')) least = 0.25
  if (name.endsWith('Bytes')) least = 64
  return Array.from({ length: 21 }, (_, index) => least * 2 ** index)
}

function histogramSamples(
  name: string,
  { labels, buckets, exemplars, value }: Series,
  bounds: readonly number[],
  divisor: number,
): Sample[] {
  const metricName = `${name}_bucket`
  let count = 0
  const samples = Array.from(buckets, (inBucket, index): Sample => {
    const bound = bounds[index]
    const exemplar = exemplars[index]
    if (exemplar !== undefined) exemplar.isScraped = true
    count += inBucket
    return {
      metricName,
      labels: { le: bound === undefined ? '+Inf' : bound / divisor },
      sharedLabels: labels,
      value: count,
      exemplar: exemplar && { ...exemplar, value: exemplar.value / divisor },
    }
  })
  samples.push(
    { metricName: `${name}_sum`, labels, value: value / divisor },
    { metricName: `${name}_count`, labels, value: count },
  )
  return samples
}
