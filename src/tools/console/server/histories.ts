/**
 * Time series in a fixed space: the last 60 points of each number, at several resolutions (a round-robin
 * database). A point is the highest value of its interval, so that a short spike stays visible.
 */
import type { Activity } from '../publishing/sections.ts'
import type { ConsoleView } from './view.ts'

export const pointsKept = 60
/** 60 points of these are 5 minutes, 30 minutes, 3 hours and 24 hours. */
export const historySteps = [5_000, 30_000, 180_000, 1_440_000] as const
/** Each series takes about 1 KB. */
const seriesMax = 10_000

/** The fields to record, by the section that publishes them. */
const trackedFields: readonly (readonly [section: RegExp, fields: readonly string[]])[] = [
  [/^queues\//, ['oldestMs', 'ready', 'inFlight', 'dead']],
  [/^process$/, ['cpuPercent', 'memoryBytes', 'loopBusyPercent']],
]

export interface Histories {
  /** Records the metrics of a view. */
  add(view: Pick<ConsoleView, 'nowMs' | 'snapshots'>): void
  /** @returns 60 points that end now; `null` where there was nothing to measure. */
  read(name: string, stepMs: number, nowMs: number): readonly (number | null)[]
}

/** Slot N covers the Nth interval since 1970, and is stored at N modulo `pointsKept`. NaN means no measurement. */
interface Ring {
  newest: number
  readonly points: Float32Array
}

export function createHistories(): Histories {
  const series = new Map<string, readonly Ring[]>()

  function put(name: string, nowMs: number, value: number): void {
    let rings = series.get(name)
    if (rings === undefined) {
      if (series.size >= seriesMax) return
      rings = historySteps.map(() => ({ newest: 0, points: new Float32Array(pointsKept) }))
      series.set(name, rings)
    }
    for (const [index, ring] of rings.entries()) {
      const slot = Math.floor(nowMs / (historySteps[index] ?? 1))
      // The slots since the last measurement still hold the points of an earlier turn of the ring.
      const skipped = Math.min(pointsKept, Math.max(0, slot - ring.newest))
      for (let back = 0; back < skipped; back++)
        ring.points[(slot - back) % pointsKept] = Number.NaN
      ring.newest = Math.max(ring.newest, slot)
      const before = ring.points[slot % pointsKept] ?? Number.NaN
      ring.points[slot % pointsKept] = Number.isNaN(before) ? value : Math.max(before, value)
    }
  }

  /** If process names change with each start, old series would otherwise fill the limit. */
  function evictStale(nowMs: number): void {
    const oldest = nowMs / historySteps[0] - pointsKept
    for (const [name, [finest]] of series) if ((finest?.newest ?? 0) < oldest) series.delete(name)
  }

  return {
    add({ nowMs, snapshots }) {
      if (series.size >= seriesMax) evictStale(nowMs)
      for (const [name, value] of sampleCalls(snapshots)) put(name, nowMs, value)
      for (const [instance, sections] of Object.entries(snapshots)) {
        for (const [name, value] of sampleSections(instance, sections)) put(name, nowMs, value)
      }
    },
    read(name, stepMs, nowMs) {
      const ring = series.get(name)?.[historySteps.indexOf(stepMs as (typeof historySteps)[number])]
      const last = Math.floor(nowMs / stepMs)
      return Array.from({ length: pointsKept }, (_, index) => {
        const slot = last - pointsKept + 1 + index
        if (ring === undefined || slot > ring.newest || slot <= ring.newest - pointsKept)
          return null
        const value = ring.points[slot % pointsKept] ?? Number.NaN
        return Number.isNaN(value) ? null : Math.round(value * 100) / 100
      })
    },
  }
}

/** Series have names such as `queues/orders/ready`, or `process/order-1/cpuPercent` for one process. */
function sampleSections(
  instance: string,
  sections: Readonly<Record<string, unknown>>,
): readonly (readonly [name: string, value: number])[] {
  return Object.entries(sections).flatMap(([section, part]) => {
    const fields = trackedFields.find(([pattern]) => pattern.test(section))?.[1]
    if (fields === undefined || typeof part !== 'object' || part === null) return []
    const owner = section.includes('/') ? section : `${section}/${instance}`
    return fields.flatMap((field) => {
      const value: unknown = Reflect.get(part, field)
      return typeof value === 'number' ? [[`${owner}/${field}`, value] as const] : []
    })
  })
}

/** `calls/payment/p99Ms` is that of the slowest instance. Rates are sums. */
function sampleCalls(snapshots: ConsoleView['snapshots']): ReadonlyMap<string, number> {
  const samples = new Map<string, number>()
  const add = (name: string, value: number) => samples.set(name, (samples.get(name) ?? 0) + value)
  for (const { activity } of Object.values(snapshots)) {
    const { served = [] }: Partial<Activity> = Object(activity)
    for (const { service, calls, errors, perSecond, p99Ms } of served) {
      add(`calls/${service}/perSecond`, perSecond)
      add(`calls/${service}/errorsPerSecond`, (perSecond * errors) / Math.max(1, calls))
      const latency = `calls/${service}/p99Ms`
      if (calls > 0) samples.set(latency, Math.max(samples.get(latency) ?? 0, p99Ms))
    }
  }
  return samples
}
