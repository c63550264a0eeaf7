/**
 * The fixture of the record cases: short writes, and durations that a store can tell apart.
 */
import type { RecordStore, RecordWrite } from '../../../ports/record-store.ts'
import { check } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'
import type { NetworkBench } from '../network-fixture.ts'

export interface RecordBench extends NetworkBench<RecordStore> {
  /** Kills the engine and starts it with the same data. Absent: not possible here. */
  restart?(): Promise<void>
}

export interface RecordCase extends Omit<ConformanceCase<RecordStore>, 'run'> {
  run(bench: RecordBench): Promise<void>
}

type More = Partial<Omit<RecordWrite, 'space' | 'key'>>

export const creation = (space: string, key: string, more: More = {}): RecordWrite => ({
  ...{ space, key, value: '{}', expected: 'absent' },
  ...more,
})

/** Writes a record, checks that the write was accepted, and returns the new version. */
export async function written(store: RecordStore, write: RecordWrite): Promise<bigint> {
  const version = await store.put(write)
  check(version !== undefined, `"${write.key}" could be written`)
  return version
}

/** A short time that the store keeps, long enough for some calls on a busy machine. */
export const shortMs = ({ capabilities }: RecordStore): number =>
  Math.max(300, 2 * capabilities.dueStepMs)

export const withoutDue = ({ capabilities }: RecordStore): string | undefined =>
  capabilities.due ? undefined : 'capabilities.due is false'
