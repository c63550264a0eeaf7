/**
 * The fixture of the record cases: short writes, and durations that a store can tell apart.
 */
import type { RecordStore, RecordWrite } from '../../../core/ports/record-store.ts'
import { check } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'
import type { NetworkContext } from '../network-fixture.ts'

export interface RecordContext extends NetworkContext<RecordStore> {
  /** Kills the engine and starts it with the same data. Absent: not possible here. */
  restart?(): Promise<void>
}

export interface RecordCase extends Omit<ConformanceCase<RecordStore>, 'run'> {
  run(fixture: RecordContext): Promise<void>
}

type Overrides = Partial<Omit<RecordWrite, 'space' | 'key'>>

export const creation = (space: string, key: string, extra: Overrides = {}): RecordWrite => ({
  space,
  key,
  value: '{}',
  expected: 'absent',
  ...extra,
})

/** Writes a record, checks that the write was accepted, and returns the new version. */
export async function mustPut(store: RecordStore, write: RecordWrite): Promise<bigint> {
  const version = await store.put(write)
  check(version !== undefined, `"${write.key}" could be written`)
  return version
}

/** A short time that the store keeps, long enough for some calls on a busy machine. */
export const shortMs = ({ capabilities }: RecordStore): number =>
  Math.max(300, 2 * capabilities.dueStepMs)

export const withoutDue = ({ capabilities }: RecordStore): string | undefined =>
  capabilities.due ? undefined : 'capabilities.due is false'
