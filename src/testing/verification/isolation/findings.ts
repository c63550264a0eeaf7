/**
 * Collects the first few examples of each anomaly and counts the rest, because a faulty database can show the same anomaly
 * thousands of times.
 */
import {
  type AnomalyName,
  anomalyNames,
  type IsolationLevel,
  levelsBrokenBy,
  levelsFrom,
} from './levels.ts'

/** One edge of a cycle: why `source` came before `target`. */
export interface CycleEdge {
  readonly source: number
  readonly target: number
  readonly kind: 'ww' | 'wr' | 'rw' | 'process' | 'realtime'
  readonly words: string
}

export interface Anomaly {
  readonly name: AnomalyName
  /** Every level that this anomaly rules out, weakest first. */
  readonly breaks: readonly IsolationLevel[]
  /** Indexes in the history. A cycle's are in cycle order, without repeating the first. */
  readonly transactions: readonly number[]
  /** Present for cycles. */
  readonly cycle?: readonly CycleEdge[]
  readonly words: string
}

export interface Findings {
  /** `weakest` replaces the levels that usually forbid it, when an assumption weakens the claim. */
  add(anomaly: Omit<Anomaly, 'breaks'>, weakest?: readonly IsolationLevel[] | undefined): void
  isViolated(level: IsolationLevel): boolean
  /** Worst first. */
  anomalies(): readonly Anomaly[]
  /** How often each anomaly was found, including those that were not kept. */
  counts(): Readonly<Partial<Record<AnomalyName, number>>>
}

/** Keeps at most `anomaliesMax` of each name. */
export function createFindings(anomaliesMax: number): Findings {
  const kept = new Map<AnomalyName, Anomaly[]>()
  const counted = new Map<AnomalyName, number>()
  const brokenLevels = new Set<IsolationLevel>()
  const seen = new Set<string>()
  return {
    add(anomaly, weakest) {
      const identity = [anomaly.name, ...anomaly.transactions.toSorted((a, b) => a - b)].join(' ')
      if (anomaly.cycle !== undefined && seen.has(identity)) return
      if (anomaly.cycle !== undefined) seen.add(identity)
      const breaks = weakest === undefined ? levelsBrokenBy(anomaly.name) : levelsFrom(weakest)
      for (const level of breaks) brokenLevels.add(level)
      const examples = kept.get(anomaly.name) ?? []
      kept.set(anomaly.name, examples)
      counted.set(anomaly.name, (counted.get(anomaly.name) ?? 0) + 1)
      if (examples.length < anomaliesMax) examples.push({ ...anomaly, breaks })
    },
    isViolated: (level) => brokenLevels.has(level),
    anomalies: () => anomalyNames.flatMap((name) => kept.get(name) ?? []),
    counts: () => Object.fromEntries(counted),
  }
}
