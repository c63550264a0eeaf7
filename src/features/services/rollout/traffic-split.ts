/**
 * The traffic split of a service: one record that says which release gets how many users. The owner of a rollout writes it,
 * and every caller follows it.
 */
import {
  CorruptDataError,
  FormatTooNewError,
  OutcomeUnknownError,
} from '../../../core/errors/errors.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'

export const splitSpace = 'rollout-split'
const racesMax = 100

export interface Split {
  /** The release that has all users outside the canary. Absent: all releases share them. */
  readonly present?: string | undefined
  /** The decision of the rollout that has the canary, or had it last. It also seeds the choice of users. */
  readonly rollout?: string
  readonly canary?: Canary | undefined
}

export interface Canary {
  readonly release: string
  readonly percent: number
  /** Names the measurements of this step. */
  readonly window: string
  /** Callers store their measurements so often. */
  readonly reportMs: number
}

export interface StoredSplit {
  readonly split: Split
  readonly version: bigint | 'absent'
}

/** @throws {FormatTooNewError} @throws {CorruptDataError} */
export function decodeRecord<Value>(subject: string, text: string): Value {
  let value: { readonly format?: number } | undefined
  try {
    value = JSON.parse(text)
  } catch (cause) {
    throw new CorruptDataError(`${subject} is not JSON`, { cause })
  }
  if (value?.format === 1) return value as Value
  throw new FormatTooNewError(`${subject} has format ${value?.format}; this process reads 1`)
}

export async function readSplit(records: RecordStore, service: string): Promise<StoredSplit> {
  const stored = await records.get(splitSpace, service)
  if (stored === undefined) return { split: {}, version: 'absent' }
  return {
    split: decodeRecord(`the traffic split of "${service}"`, stored.value),
    version: stored.version,
  }
}

/** @returns `false` if it has changed since it was read. */
export async function writeSplit(
  records: RecordStore,
  service: string,
  { split, version }: StoredSplit,
): Promise<boolean> {
  const value = JSON.stringify({ ...split, format: 1 })
  const write = { space: splitSpace, key: service, expected: version, value, wakes: true }
  return (await records.put(write)) !== undefined
}

/**
 * Gives all users to one release, once the rollout is decided. Any process may call it, repeatedly. It writes even if nothing
 * changes, because the new version fences off a former owner's write that is still in flight.
 */
export async function endCanary(
  records: RecordStore,
  service: string,
  rollout: string,
  isCommitted: boolean,
): Promise<void> {
  for (let race = 0; race < racesMax; race++) {
    const { split, version } = await readSplit(records, service)
    const canary = split.rollout === rollout ? split.canary : undefined
    const present = isCommitted ? canary?.release : split.present
    const ended = canary === undefined ? split : { rollout, present }
    if (await writeSplit(records, service, { split: ended, version })) return
  }
  throw new OutcomeUnknownError(`the traffic split of "${service}" changed ${racesMax} times`)
}
