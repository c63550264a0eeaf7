/**
 * The stored form of a configuration, and compare-and-set on it. The record lists the ids of its latest writes, so that a
 * writer can resolve an unknown outcome even after others have written.
 */

import {
  CorruptDataError,
  FormatTooNewError,
  OutcomeUnknownError,
  outcomeOf,
} from '../../../core/errors/errors.ts'
import { withUnknownOutcome } from '../../../core/errors/inner-outcome.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { StoredValue } from '../../../core/values/versioned.ts'

export interface ConfigurationRecord {
  readonly stored: StoredValue
  /** The ids of the latest writes, newest first. */
  readonly writes: readonly string[]
  readonly version: bigint
}

const space = 'configuration'
const formatVersion = 1
const writesMax = 16
const triesMax = 5

export async function readConfiguration(
  records: RecordStore,
  name: string,
): Promise<ConfigurationRecord | undefined> {
  const record = await records.get(space, name)
  if (record === undefined) return undefined
  const { v, version, value, types, codec, writes } = JSON.parse(record.value)
  if (v > formatVersion) throw new FormatTooNewError(`the configuration "${name}" has format ${v}`)
  if (v !== formatVersion || !Number.isSafeInteger(version) || !Array.isArray(writes)) {
    throw new CorruptDataError(
      `the configuration "${name}" has no valid format, version or list of writes`,
    )
  }
  return {
    stored: { version, value, ...(types && { types }), ...(codec === true && { codec }) },
    writes,
    version: record.version,
  }
}

/**
 * Writes the value if the record is unchanged since `before`, and notifies watchers.
 * @param id a unique id of this write.
 * @returns the current record, or `undefined` on a conflict.
 * @throws {OutcomeUnknownError} the response was lost, and too many writes have followed to tell whether this one succeeded.
 */
export async function replaceConfiguration(
  records: RecordStore,
  name: string,
  before: ConfigurationRecord | undefined,
  stored: StoredValue,
  id: string,
): Promise<ConfigurationRecord | undefined> {
  const writes = [id, ...(before?.writes ?? [])].slice(0, writesMax)
  const value = JSON.stringify({ v: formatVersion, ...stored, writes })
  const expected = before?.version ?? 'absent'
  let mayBeWritten = false
  for (let tries = 1; ; tries += 1) {
    try {
      const version = await records.put({ space, key: name, value, expected, wakes: true })
      if (version !== undefined) return { stored, writes, version }
      if (!mayBeWritten) return undefined
    } catch (error) {
      if (outcomeOf(error) !== 'unknown' || tries >= triesMax) {
        throw mayBeWritten ? withUnknownOutcome(error) : error
      }
      mayBeWritten = true
    }
    const record = await readConfiguration(records, name).catch((error: unknown) => {
      throw withUnknownOutcome(error)
    })
    if (record?.writes.includes(id)) return record
    if (record?.version === before?.version) continue
    const hasAllWrites = (record?.writes.length ?? 0) < writesMax
    if (hasAllWrites || record?.writes.includes(before?.writes[0] ?? '')) return undefined
    throw new OutcomeUnknownError(
      `the reply to an update of the configuration "${name}" was lost, and too many updates have followed to tell whether it was applied`,
    )
  }
}

export function watchConfigurations(records: RecordStore, wake: () => void): () => void {
  return records.watch(space, wake)
}
