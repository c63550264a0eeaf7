/**
 * A job's metadata cannot change once it has started, so a run that has moved to another version names it in its second entry.
 * The repair of a parent can move its child at any later position.
 */
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { parseMeta, versionOf } from '../../core/values.ts'
import type { Entry } from '../replay/entries.ts'

/** For callers that have not read the history. */
export async function readVersion(client: JobClient, job: StoredJob): Promise<number> {
  const begunWith = versionOf(parseMeta(job.meta))
  if (job.entries < 2) return begunWith
  const entries = parseMeta(job.meta).parent
    ? await client.journal(job.id)
    : await (await client.open()).journal(client.options.name, job.id, 1, 1)
  try {
    const decoded = entries.map((stored) => client.values.decodeEntry(job.id, stored) as Entry)
    return decoded.findLast((entry) => entry.type === 'version')?.version ?? begunWith
  } catch {
    return begunWith // this process lacks the secret, so it cannot execute the run in any version
  }
}
