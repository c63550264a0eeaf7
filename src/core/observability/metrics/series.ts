/**
 * The time series of one metric, with a cardinality limit. Beyond the limit, new label sets share one overflow series, so
 * sums stay right and memory stays bounded.
 */
import type { Labels } from '../observer.ts'

export interface Series {
  readonly labels: Labels
  /** The value of a counter or gauge, or the sum of a histogram. */
  value: number
  /** The counts of a histogram. They are not cumulative, and the last is for values above all bounds. */
  readonly buckets: Float64Array
  readonly exemplars: (Exemplar | undefined)[]
  /** The first scrape after its last use. Recording reads no clock: it sets `undefined`. */
  idleSinceMs: number | undefined
}

export interface Exemplar {
  readonly labelSet: Labels
  readonly value: number
  /** Seconds since 1970. */
  readonly timestamp: number
  isScraped: boolean
}

/** A trie over the names and values of labels as callers give them, so that a known series is found without garbage. */
class Trie extends Map<string, Trie> {
  series: Series | undefined
}

const labelsMax = 10
const lengthMax = 200
const staleMs = 3_600_000
const overflowKey = 'overflow'

/** `rpcCalls` becomes `rpc_calls`; what Prometheus does not allow in names becomes `_`. */
export function snakeCase(name: string): string {
  return name
    .slice(0, lengthMax)
    .replace(/([a-z\d])([A-Z])/g, '$1_$2')
    .replace(/\W/g, '_')
    .toLowerCase()
}

export class SeriesTable {
  readonly #all = new Map<string, Series>()
  readonly #seriesMax: number
  readonly #bucketCount: number
  #trie = new Trie()
  #paths = 0

  constructor(seriesMax: number, bucketCount = 0) {
    this.#seriesMax = seriesMax
    this.#bucketCount = bucketCount
  }

  use(labels: Labels | undefined): Series {
    let trie: Trie | undefined = this.#trie
    for (const name in labels) trie = trie?.get(name)?.get(labels[name] as string)
    const series = trie?.series ?? this.#findOrAdd(labels ?? {})
    series.idleSinceMs = undefined
    return series
  }

  /**
   * All series, for a scrape. Those unused for an hour expire, but only from a full table: Prometheus misses the first
   * increment of a series that comes back, and rare events are those that people alert on.
   */
  collect(nowMs: number): readonly Series[] {
    const before = this.#all.size
    for (const [key, series] of this.#all) {
      series.idleSinceMs ??= nowMs
      if (before >= this.#seriesMax && nowMs - series.idleSinceMs >= staleMs) this.#all.delete(key)
    }
    if (this.#all.size < before) this.#forgetPaths()
    return [...this.#all.values()]
  }

  clear(): void {
    this.#all.clear()
    this.#forgetPaths()
  }

  #findOrAdd(rawLabels: Labels): Series {
    const labels = canonicalLabels(rawLabels)
    const key = JSON.stringify(labels)
    if (!this.#all.has(key) && this.#all.size >= this.#seriesMax) {
      return this.#all.get(overflowKey) ?? this.#add(overflowKey, { overflow: 'true' })
    }
    const series = this.#all.get(key) ?? this.#add(key, labels)
    this.#remember(Object.entries(rawLabels).flat(), series)
    return series
  }

  #add(key: string, labels: Labels): Series {
    const buckets = new Float64Array(this.#bucketCount)
    const series = { labels, value: 0, buckets, exemplars: [], idleSinceMs: undefined }
    this.#all.set(key, series)
    return series
  }

  #remember(path: readonly string[], series: Series): void {
    if (path.length > 2 * labelsMax || path.some((step) => String(step).length > lengthMax)) return
    this.#paths += 1
    if (this.#paths > 2 * this.#seriesMax) this.#forgetPaths()
    let trie = this.#trie
    for (const step of path) {
      const next = trie.get(step) ?? new Trie()
      trie.set(step, next)
      trie = next
    }
    trie.series = series
  }

  #forgetPaths(): void {
    this.#trie = new Trie()
    this.#paths = 0
  }
}

/** One form for all label sets that Prometheus takes for the same. One illegal or repeated line can fail a whole scrape. */
function canonicalLabels(labels: Labels): Labels {
  const pairs = Object.entries(labels)
    .filter(([, value]) => value !== '' && value !== undefined)
    .map(([name, value]): [string, string] => [
      snakeCase(name).replace(/^(?=[\d_]|(le|quantile|overflow)?$)/, 'label_'),
      String(value).slice(0, lengthMax).toWellFormed(),
    ])
    .sort(([a], [b]) => (a < b ? -1 : 1))
  return Object.fromEntries(pairs.slice(0, labelsMax))
}
