/**
 * Keeps an operator from running a child job after its compensation, because nothing would undo it again.
 */
import { HoldfastError } from '../../../../core/errors/errors.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { parseMeta } from '../../core/values.ts'
import type { Entry, StartedEntry } from '../replay/entries.ts'
import { withChildren } from './child-client.ts'

/** @throws {HoldfastError} `cannot-resume`. */
export async function requireNotCompensated(
  child: JobClient,
  { id, meta }: StoredJob,
): Promise<void> {
  const { parent } = parseMeta(meta)
  if (parent === undefined || parent.isDetached) return
  const isCompensated = await withChildren(child, async (find) => {
    const { client, job } = await find(parent)
    if (job === undefined) return false
    let start: StartedEntry | undefined
    for (const stored of await client.journal(job.id)) {
      const entry = client.values.decodeEntry(job.id, stored) as Entry
      if (entry.type === 'started' && entry.child?.id === id) start = entry
      else if (start && 'key' in entry && entry.key === `undo:${start.key}`) return true
    }
    return start?.undo === true && job.status === 'compensating'
  })
  if (!isCompensated) return
  const message = `"${id}" of ${child.subject} cannot run again, because its parent "${parent.id}" has compensated it or is about to; fork the parent before it`
  throw new HoldfastError('cannot-resume', 'invalid', message, { details: { id } })
}
