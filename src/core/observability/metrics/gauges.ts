/**
 * Gauges, read from the snapshots of features during a scrape. If an engine does not respond within two seconds, its gauges
 * are omitted, because a stale value or a zero would look healthy.
 */
import { settledWithin } from '../../runtime/sleep.ts'
import type { Fields, Labels, Observer } from '../observer.ts'
import { type Gauge, type GaugeSection, gaugeSections } from './gauge-catalogue.ts'
import type { MetricsContext } from './instruments.ts'
import { noLabels, type Sample } from './registry.ts'
import { SeriesTable, snakeCase } from './series.ts'

interface Source {
  readonly labels: Labels
  readonly read: () => unknown
  isReading: boolean
}

type Readings = readonly (readonly [Labels, Fields])[]

const readTimeoutMs = 2_000
/** For each kind of section: a thousand queues must not take all connections of a pool. */
const concurrency = 4

type GaugeContext = Pick<MetricsContext, 'timers' | 'seriesMax'>

export interface GaugeReader
  extends Pick<Gauge, 'name' | 'help'>,
    Pick<GaugeSection, 'aggregator'> {
  collect(): Promise<readonly Sample[]>
}

export function gaugeReaders(
  context: GaugeContext,
  count: Observer['count'],
): { readonly gauges: readonly GaugeReader[]; readonly snapshot: Observer['snapshot'] } {
  const kinds = new Map<string, Set<Source>>()
  const gauges: GaugeReader[] = []
  for (const [kind, section] of Object.entries(gaugeSections)) {
    const sources = new Set<Source>()
    kinds.set(kind, sources)
    // The gauges of a section, and scrapes that overlap, share one reading.
    let reading: Promise<Readings> | undefined
    const read = async (): Promise<Readings> => {
      const current = [...sources]
      const readings = await readAll(context, current)
      count('metricReadsFailed', noLabels, current.length - readings.length)
      reading = undefined
      return section.hasNames ? readings.flatMap(([, all]) => splitByName(section, all)) : readings
    }
    for (const gauge of section.gauges) {
      gauges.push({
        ...gauge,
        aggregator: section.aggregator,
        async collect() {
          reading ??= read()
          return toSamples(gauge, section, await reading, context.seriesMax)
        },
      })
    }
  }
  const snapshot: Observer['snapshot'] = (section, read) => {
    const [kind = ''] = section.split('/', 1)
    const sources = kinds.get(kind)
    const label = gaugeSections[kind]?.label
    const labels =
      typeof label === 'string' ? { [label]: section.slice(kind.length + 1) } : noLabels
    const source = { labels, read, isReading: false }
    sources?.add(source)
    return () => void sources?.delete(source)
  }
  return { gauges, snapshot }
}

function splitByName({ label = [] }: GaugeSection, { names, ...common }: Fields): Readings {
  const named = names as readonly (readonly [string | readonly string[], Fields])[]
  const labelsOf = (values: readonly string[]): Labels =>
    Object.fromEntries([label].flat().map((name, at) => [name, values[at] ?? '']))
  return [
    [noLabels, common],
    ...named.map(([values, fields]) => [labelsOf([values].flat()), fields] as const),
  ]
}

async function readAll({ timers }: GaugeContext, sources: readonly Source[]): Promise<Readings> {
  const waiting = sources.filter(({ isReading }) => !isReading)
  if (waiting.length === 0) return []
  const readings: [Labels, Fields][] = []
  async function work(): Promise<void> {
    for (let source = waiting.pop(); source !== undefined; source = waiting.pop()) {
      source.isReading = true
      try {
        readings.push([source.labels, { ...((await source.read()) as Fields) }])
      } catch {
        // The caller counts what is missing.
      }
      source.isReading = false
    }
  }
  await settledWithin(timers, readTimeoutMs, Promise.all(Array.from({ length: concurrency }, work)))
  waiting.length = 0
  return [...readings]
}

function toSamples(
  { of }: Gauge,
  { aggregator }: GaugeSection,
  readings: Readings,
  seriesMax: number,
): readonly Sample[] {
  const table = new SeriesTable(seriesMax * (typeof of === 'function' ? 1 : of.length))
  function merge(labels: Labels, value: unknown): void {
    if (typeof value !== 'number' || Number.isNaN(value)) return
    const series = table.use(labels)
    series.value = aggregator === 'sum' ? series.value + value : Math.max(series.value, value)
  }
  for (const [labels, snapshot] of readings) {
    if (typeof of === 'function') merge(labels, of(snapshot))
    else for (const state of of) merge({ ...labels, state: snakeCase(state) }, snapshot[state])
  }
  return table.collect(0).map(({ labels, value }) => ({ labels, value }))
}
