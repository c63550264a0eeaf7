/**
 * The stored history of jobs and workflows. One array for each measure keeps the response small.
 */
import type { HistoryPeriod, HistoryPoint } from '../../../features/jobs/core/history/types.ts'

export interface HistoryQuery {
  /** Absent: every name that was active in the last hour, which is then the only period. */
  readonly name?: string | undefined
  readonly period: HistoryPeriod
}

const measures = [
  'started',
  'completed',
  'failed',
  'cancelled',
  'failedAttempts',
  'waitMeanMs',
  'waitMaxMs',
] as const
export type Measure = (typeof measures)[number]

export interface WorkHistory {
  readonly name: string
  /** The start of the first interval. The last one is not over yet. */
  readonly fromMs: number
  readonly stepMs: number
  readonly series: Readonly<Record<Measure, readonly number[]>>
}

const buildSeries = (valuesOf: (measure: Measure) => number[]) =>
  Object.fromEntries(measures.map((measure) => [measure, valuesOf(measure)])) as Record<
    Measure,
    number[]
  >

export function toWorkHistory(name: string, points: readonly HistoryPoint[]): WorkHistory {
  const [fromMs = 0, secondMs = 0] = points.map(({ atMs }) => atMs)
  const series = buildSeries((measure) => points.map((point) => point[measure]))
  return { name, fromMs, stepMs: secondMs - fromMs, series }
}

/** Merges the histories of one name in two stores. If their time ranges differ, the result has that of the first. */
export function mergeHistories(first: WorkHistory, second: WorkHistory): WorkHistory {
  const shift = (first.fromMs - second.fromMs) / first.stepMs
  function merge(measure: Measure, value: number, at: number): number {
    const other = second.series[measure][at + shift] ?? 0
    if (measure === 'waitMaxMs') return Math.max(value, other)
    if (measure !== 'waitMeanMs') return value + other
    const starts = first.series.started[at] ?? 0
    const otherStarts = second.series.started[at + shift] ?? 0
    return Math.round((value * starts + other * otherStarts) / (starts + otherStarts || 1))
  }
  const series = buildSeries((measure) =>
    first.series[measure].map((value, at) => merge(measure, value, at)),
  )
  return { ...first, series }
}
