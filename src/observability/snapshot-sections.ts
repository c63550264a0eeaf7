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
  asked?: { readonly atMs: number; readonly lane: Lane; readonly done: Promise<void> } | undefined
  answer?: { readonly atMs: number; readonly value: unknown }
}

/** Sections that are read one after the other. */
interface Lane {
  last: Promise<void>
  answeredAtMs: number
}

type Named = readonly (readonly [name: string, section: Section])[]

/** Less than the 400 ms for which the console waits for a process. */
const waitMs = 200
/** How long the last value is shown during a pending read. A lane without progress for this long has failed. */
const lateMs = 10_000
/** For each kind of section, such as `queues/…`: a thousand queues must not take all connections of a pool. */
const lanesMax = 4

/** A section that fails is `{ error }`. One whose first read is still pending is left out. */
export function sectionReader({
  clock,
  timers,
}: Pick<Runtime, 'clock' | 'timers'>): (sections: Named) => Promise<Record<string, unknown>> {
  const lanes = new Map<string, Lane>()

  function ask(section: Section, laneName: string, atMs: number): NonNullable<Section['asked']> {
    const lane = lanes.get(laneName) ?? { last: Promise.resolve(), answeredAtMs: atMs }
    lanes.set(laneName, lane)
    lane.last = lane.last
      .then(() => section.read())
      .catch((error: unknown) => ({ error: errorText(error) }))
      .then((value) => {
        lane.answeredAtMs = clock.monotonicMs()
        section.answer = { atMs: lane.answeredAtMs, value }
        section.asked = undefined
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
      section.asked ??= ask(section, `${kind}/${index % lanesMax}`, atMs)
      return atMs - section.asked.atMs < waitMs ? [section.asked.done] : []
    })
    await settledWithin(timers, waitMs, Promise.all(recent))
    const values: Record<string, unknown> = {}
    for (const [name, { asked, answer }] of sections) {
      if (asked !== undefined && atMs - Math.max(asked.atMs, asked.lane.answeredAtMs) >= lateMs) {
        values[name] = { error: `no answer within ${lateMs} ms` }
      } else if (answer !== undefined && answer.atMs > (asked?.atMs ?? atMs) - lateMs) {
        values[name] = answer.value
      }
    }
    return values
  }
}
