/**
 * Reads snapshot sections within a time limit. Some query an engine, and the console is needed most when that engine hangs. So
 * a slow section delays no section of another kind, and is not read again while a read is pending.
 */
import { errorText } from '../errors/describe-error.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { settledWithin } from '../runtime/sleep.ts'

/** Times are monotonic. */
export interface Section {
  readonly read: () => unknown
  pending?: { readonly atMs: number; readonly lane: Lane; readonly done: Promise<void> } | undefined
  latest?: { readonly atMs: number; readonly value: unknown }
}

/** Sections that are read one after the other. */
interface Lane {
  last: Promise<void>
  progressAtMs: number
}

type NamedSections = readonly (readonly [name: string, section: Section])[]

/** Less than the 400 ms for which the console waits for a process. */
const waitMs = 200
/** How long the last value is shown during a pending read. A lane without progress for this long has failed. */
const staleMs = 10_000
/** For each kind of section, such as `queues/…`: a thousand queues must not take all connections of a pool. */
const lanesMax = 4

/** A section that fails is `{ error }`. One whose first read is still pending is left out. */
export function sectionReader({
  clock,
  timers,
}: Pick<Runtime, 'clock' | 'timers'>): (
  sections: NamedSections,
) => Promise<Record<string, unknown>> {
  const lanes = new Map<string, Lane>()

  function startRead(
    section: Section,
    laneName: string,
    atMs: number,
  ): NonNullable<Section['pending']> {
    const lane = lanes.get(laneName) ?? { last: Promise.resolve(), progressAtMs: atMs }
    lanes.set(laneName, lane)
    lane.last = lane.last
      .then(() => section.read())
      .catch((error: unknown) => ({ error: errorText(error) }))
      .then((value) => {
        lane.progressAtMs = clock.monotonicMs()
        section.latest = { atMs: lane.progressAtMs, value }
        section.pending = undefined
      })
    return { atMs, lane, done: lane.last }
  }

  return async (sections) => {
    const atMs = clock.monotonicMs()
    const counts = new Map<string, number>()
    const recent = sections.flatMap(([name, section]) => {
      const [kind = ''] = name.split('/', 1)
      const index = counts.get(kind) ?? 0
      counts.set(kind, index + 1)
      section.pending ??= startRead(section, `${kind}/${index % lanesMax}`, atMs)
      return atMs - section.pending.atMs < waitMs ? [section.pending.done] : []
    })
    await settledWithin(timers, waitMs, Promise.all(recent))
    const values: Record<string, unknown> = {}
    for (const [name, { pending, latest }] of sections) {
      if (
        pending !== undefined &&
        atMs - Math.max(pending.atMs, pending.lane.progressAtMs) >= staleMs
      ) {
        values[name] = { error: `no answer within ${staleMs} ms` }
      } else if (latest !== undefined && latest.atMs > (pending?.atMs ?? atMs) - staleMs) {
        values[name] = latest.value
      }
    }
    return values
  }
}
