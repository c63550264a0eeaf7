/** The rules that the soak adds to those of the checker. */
import { type Index, keyOf, needlessRepeats } from '../checker.ts'
import { ofType, type Recorded, type Sample } from '../history.ts'

/** The id of a child begins with that of its parent and a slash. */
const rootOf = (id: string): string => id.split('/')[0] ?? id

/** The handlers and steps that completed work must have run. Those of one list run in order. */
function effectsOf(name: string, id: string, result: unknown): string[][] {
  const steps = (names: string[], run = id) => names.map((step) => keyOf({ id: run, step }))
  if (name === 'invoice') return [steps(['draft', 'render'])]
  if (name === 'checkout' || name === 'refund') return [steps(result as string[])]
  if (name !== 'order') return [[id]]
  return [[`${id}/shipping`], steps(['draft', 'render'], `${id}/invoice`)].map((child) => [
    ...steps(['reserve']),
    ...child,
    ...steps(['confirm']),
  ])
}

function wrongEffects({ events, work }: Index): string[] {
  const storedIds = new Map(ofType(events, 'begun').map(({ id, storedId }) => [id, storedId]))
  const positions = new Map<string, Map<string, number>>()
  events.forEach((event, at) => {
    if (event.type !== 'finished' || !event.hasResult) return
    const ofWork = positions.get(rootOf(event.id)) ?? new Map<string, number>()
    if (!ofWork.has(keyOf(event))) positions.set(rootOf(event.id), ofWork.set(keyOf(event), at))
  })
  return [...work.values()].flatMap(({ submitted, ended, from, to }) => {
    if (ended?.status !== 'completed') return []
    const id = storedIds.get(submitted.id) ?? submitted.id
    const actual = positions.get(id) ?? new Map<string, number>()
    const expected = effectsOf(submitted.name, id, ended.result)
    const isInOrder = (effects: string[]) =>
      [...effects.map((effect) => actual.get(effect) ?? -1), to].every(
        (at, index, all) => (all[index - 1] ?? from) < at,
      )
    return expected.every(isInOrder) && new Set(expected.flat()).size === actual.size
      ? []
      : [`${submitted.id} had the effects [${[...actual.keys()].join(', ')}]`]
  })
}

function wrongKeys({ events }: Index): string[] {
  const [keys, owners] = [new Map<string, string>(), new Map<string, string>()]
  return ofType(events, 'started').flatMap((event) => {
    const effect = keyOf(event)
    const { key = effect } = event
    const isRight = (keys.get(effect) ?? key) === key && (owners.get(key) ?? effect) === effect
    keys.set(effect, key)
    owners.set(key, effect)
    return isRight ? [] : [`${effect} got ${key}`]
  })
}

/** A due time may run again in the same cases as a handler. */
const repeatedDueTimes = (index: Index): string[] =>
  needlessRepeats({
    ...index,
    events: index.events.map((event): Recorded => {
      if (event.type === 'started') return { ...event, type: 'finished', how: 'returned' }
      if (event.type !== 'due') return event
      const { schedule, dueMs, process = '', atMs } = event
      return { type: 'started', id: `${schedule}@${dueMs}`, process, atMs }
    }),
  })

export type Rules = Record<string, (index: Index) => string[]>

export const effectRules: Rules = {
  'completed work had exactly its effects, in order': wrongEffects,
  'each effect has one idempotency key of its own': wrongKeys,
  'nothing starts after its end': ({ events, work }) =>
    events.flatMap((event, at) =>
      event.type === 'started' && at > (work.get(rootOf(event.id))?.to ?? at) ? [keyOf(event)] : [],
    ),
  'no due time runs twice': repeatedDueTimes,
  'no due time runs early': ({ events }) =>
    ofType(events, 'due')
      .filter(({ dueMs, atMs }) => atMs < dueMs)
      .map(({ schedule, dueMs, atMs }) => `${schedule}@${dueMs} ran at ${atMs}`),
}

export interface Trend extends Omit<Sample, 'value'> {
  /** The median of each third of the samples. */
  readonly medians: readonly number[]
}

export function trends(events: readonly Recorded[]): Trend[] {
  const series = new Map<string, Sample & { values: number[] }>()
  for (const sample of ofType(events, 'sample')) {
    const name = `${sample.measure} ${sample.of}`
    if (!series.has(name)) series.set(name, { ...sample, values: [] })
    series.get(name)?.values.push(sample.value)
  }
  return [...series.values()].map(({ measure, of, values }) => ({
    measure,
    of,
    medians: [0, 1, 2].map((third) => {
      const part = values.slice(
        (third * values.length) / 3,
        Math.ceil(((third + 1) * values.length) / 3),
      )
      return part.sort((a, b) => a - b)[part.length >> 1] ?? 0
    }),
  }))
}

/** The most that the last third may have, given the second. The first is the warm-up. Steady growth from zero is a factor of 1.67. */
const limits: Record<Sample['measure'], (before: number) => number> = {
  heap: (before) => before + 1_000_000,
  RSS: (before) => before * 1.1,
  size: (before) => before * 1.25,
  entries: (before) => before * 1.25 + 20,
  connections: (before) => before * 1.2 + 1,
}

export const growthRules: Rules = {
  'memory, connections and the store level off': ({ events }) =>
    trends(events)
      .filter(({ measure, medians: [, second = 0, last = 0] }) => last > limits[measure](second))
      .map(({ measure, of, medians }) => `${measure} of ${of}: ${medians.join(', ')}`),
}
