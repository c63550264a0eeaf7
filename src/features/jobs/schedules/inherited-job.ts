/**
 * Remembers the unfinished job of a deleted schedule. A new schedule with the same key inherits it, so that their jobs do not
 * overlap. It has its own record space, because every record in a set's space is a schedule.
 */
import { hasEnded, type StoredJob } from '../../../core/ports/jobs/stored-job.ts'
import type { RecordStore, StoredRecord } from '../../../core/ports/record-store.ts'

const retainMs = 365 * 86_400_000
const spaceOf = (name: string): string => `deleted-schedules/${name}`

/** Call it before the record is deleted. @returns `false` on a conflict. */
export async function rememberLastJob(
  records: RecordStore,
  name: string,
  { key, value }: StoredRecord,
  getJob: (id: string) => Promise<StoredJob | undefined>,
): Promise<boolean> {
  const { lastId, isPending } = parseLastJob(value)
  if (lastId === undefined) return true
  // Deleting must work while the job store is down, so a failed lookup counts as unfinished.
  const isFinished = (job: StoredJob | undefined): boolean =>
    job === undefined ? !isPending : hasEnded(job.status)
  if (await getJob(lastId).then(isFinished, () => false)) return true
  const space = spaceOf(name)
  const expected = (await records.get(space, key))?.version ?? 'absent'
  const write = { space, key, expected, value: JSON.stringify({ lastId }) } as const
  return (await records.put({ ...write, expiresInMs: retainMs, evenIfFull: true })) !== undefined
}

export interface InheritedJob {
  readonly lastId: string | undefined
  /** Call it when the new schedule is stored. Never rejects. */
  forget(): Promise<void>
}

export async function findInheritedJob(
  records: RecordStore,
  name: string,
  key: string,
): Promise<InheritedJob | undefined> {
  const space = spaceOf(name)
  const record = await records.get(space, key)
  if (record === undefined) return undefined
  const ignore = (): void => {} // a leftover record is harmless, and expires
  return {
    lastId: parseLastJob(record.value).lastId,
    forget: () =>
      records.put({ space, key, expected: record.version, expiresInMs: 0 }).then(ignore, ignore),
  }
}

/** A record that cannot be read must still be deletable. */
function parseLastJob(value: string): { readonly lastId?: string; readonly isPending?: boolean } {
  try {
    const { lastId, isPending } = JSON.parse(value)
    return typeof lastId === 'string' ? { lastId, isPending } : {}
  } catch {
    return {}
  }
}
