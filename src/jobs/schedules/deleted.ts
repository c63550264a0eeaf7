/**
 * The unfinished job of a deleted schedule. A schedule that is set under the same key inherits it, so that the two do not overlap.
 * It is kept in a space of its own, because release 0.3 takes every record of a set's space for a schedule.
 */
import { hasEnded, type StoredJob } from '../../ports/jobs/stored-job.ts'
import type { RecordStore, StoredRecord } from '../../ports/record-store.ts'

const retainMs = 365 * 86_400_000
const spaceOf = (name: string): string => `deleted-schedules/${name}`

/** Call it before the record is deleted. @returns `false` on a conflict. */
export async function rememberLastJob(
  records: RecordStore,
  name: string,
  { key, value }: StoredRecord,
  getJob: (id: string) => Promise<StoredJob | undefined>,
): Promise<boolean> {
  const { lastId, isPending } = fieldsOf(value)
  if (lastId === undefined) return true
  // A deletion must not depend on the engine of the jobs: without an answer the job counts as unfinished.
  const isOver = (job: StoredJob | undefined): boolean =>
    job === undefined ? !isPending : hasEnded(job.status)
  if (await getJob(lastId).then(isOver, () => false)) return true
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

export async function inheritedJob(
  records: RecordStore,
  name: string,
  key: string,
): Promise<InheritedJob | undefined> {
  const space = spaceOf(name)
  const found = await records.get(space, key)
  if (found === undefined) return undefined
  const ignore = (): void => {} // what is left expires, and names a job that will have ended
  return {
    lastId: fieldsOf(found.value).lastId,
    forget: () =>
      records.put({ space, key, expected: found.version, expiresInMs: 0 }).then(ignore, ignore),
  }
}

/** A record that cannot be read must still be deletable. */
function fieldsOf(value: string): { readonly lastId?: string; readonly isPending?: boolean } {
  try {
    const { lastId, isPending } = JSON.parse(value)
    return typeof lastId === 'string' ? { lastId, isPending } : {}
  } catch {
    return {}
  }
}
