/**
 * The stored generations of an index, each of which is an index of the engine. The names and records here are formats.
 *
 *   filling → ready → retired → dropped → filling again under another name, after a rollback
 *
 * Writes go to all that are filling or ready. A process searches the generation of its own definition once that is ready, and another
 * until then. A reader of an index that follows a table has none of its own.
 * An index that has only ever had generation 1 has no records.
 */
import { FormatTooNewError } from '../../../core/errors/errors.ts'
import { describeLayout, type IndexLayout, parseLayout } from '../layout.ts'
import type { Register } from './registers.ts'

const phases = ['filling', 'ready', 'retired', 'dropped'] as const
export type Phase = (typeof phases)[number]

export interface Generation {
  readonly number: number
  /** 0 for the index under the user's own name. It rises whenever the generation is built again, so no name is used twice. */
  readonly attempt: number
  readonly phase: Phase
  readonly layout: IndexLayout
  /** When it was retired, if it was ready until then. */
  readonly readyUntilMs?: number | undefined
}

/** The registers that belong to a generation, besides its record. */
export const registerKinds = ['used', 'fill', 'reset', 'failed', 'retried', 'applied'] as const
export type RegisterKind = (typeof registerKinds)[number]

/** The register with the number of the generation that follows a table. */
export const followedId = 'followed'

const recordPrefix = 'generation/'

export const stateName = (index: string): string => `${index}@state`

export const storedName = (index: string, { number, attempt }: Generation): string =>
  attempt === 0 ? index : `${index}@${number}.${attempt}`

/** Holds the ids of the rows that could not be loaded. */
export const retriesName = (index: string, { number, attempt }: Generation): string =>
  `${index}@${number}.${attempt}@retries`

/** Holds the ids of the rows that do not fit. */
export const rejectsName = (index: string, { number, attempt }: Generation): string =>
  `${index}@${number}.${attempt}@rejects`

export const registerId = (kind: RegisterKind, { number, attempt }: Generation): string =>
  `${kind}/${number}.${attempt}`

export const isLive = ({ phase }: Generation): boolean => phase === 'filling' || phase === 'ready'

/** The version makes the phases go only forward. */
export function toRecord({ number, attempt, phase, layout, readyUntilMs }: Generation): Register {
  return {
    id: `${recordPrefix}${number}`,
    version: attempt * phases.length + phases.indexOf(phase),
    value: { layout: describeLayout(layout), readyUntilMs },
  }
}

/** @throws {FormatTooNewError} */
export function readLayout(index: string, text: string): IndexLayout {
  const layout = parseLayout(text)
  if (layout !== undefined) return layout
  throw new FormatTooNewError(
    `the search index "${index}" is stored as (${text}); expected a format that this release knows`,
  )
}

/** @returns the generations by rising number. */
export function fromRecords(index: string, registers: Iterable<Register>): Generation[] {
  const generations = [...registers]
    .filter(({ id }) => id.startsWith(recordPrefix))
    .map(({ id, version, value }): Generation => {
      const { layout, readyUntilMs } = value as {
        readonly layout: string
        readonly readyUntilMs?: number
      }
      return {
        number: Number(id.slice(recordPrefix.length)),
        attempt: Math.floor(version / phases.length),
        phase: phases[version % phases.length] as Phase,
        layout: readLayout(index, layout),
        readyUntilMs,
      }
    })
    .sort((one, other) => one.number - other.number)
  if (generations.some(({ phase }) => phase === 'ready')) return generations
  // Two processes have retired each other's generation, because one was paused. The later of the two has all writes.
  const [last] = generations
    .filter(({ phase, readyUntilMs }) => phase === 'retired' && readyUntilMs !== undefined)
    .sort((one, other) => Number(other.readyUntilMs) - Number(one.readyUntilMs))
  return generations.map((one) => (one === last ? { ...one, phase: 'ready' } : one))
}
