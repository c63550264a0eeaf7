/**
 * Makes a command conditional on the status that the operator saw. The store checks it in the same write that changes the
 * job, so neither a worker nor another operator can get in between.
 */
import type { WriteResult } from '../../../../core/ports/jobs/job-exchange.ts'
import type { StoredJob, StoredStatus } from '../../../../core/ports/jobs/stored-job.ts'
import type { JobClient } from '../../../../features/jobs/core/internal-types.ts'
import { changed, gone, SkipError } from '../results.ts'

type Statuses = readonly StoredStatus[] | undefined

/** @returns a client whose writes to the job throw `SkipError` if it has another status. */
export function pinStatus(client: JobClient, job: StoredJob): JobClient {
  const { state, status, entries } = job
  let hasApplied = false

  async function writeIfSame(
    id: string,
    from: Statuses,
    write: (from: Statuses) => Promise<WriteResult>,
  ): Promise<WriteResult> {
    // The first write that applies may itself change the status.
    if (id !== job.id || hasApplied) return write(from)
    if (from?.includes(status) === false) return { outcome: 'refused', state, status, entries }
    const result = await write([status])
    if (result.outcome === 'absent') throw new SkipError(gone)
    if (result.outcome === 'refused' && result.status !== status)
      throw new SkipError(changed(result.status))
    hasApplied = result.outcome === 'applied'
    return result
  }

  return {
    ...client,
    write: (change) =>
      writeIfSame(change.id, change.from, (from) => client.write({ ...change, from })),
    cancel: (id, statuses) =>
      writeIfSame(id, statuses, (from = statuses) => client.cancel(id, from)),
  }
}
