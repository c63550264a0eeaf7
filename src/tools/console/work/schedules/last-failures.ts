/**
 * Finds the failing schedules of a set: those whose latest finished job failed, or whose run is parked.
 */
import { formatErrorText } from '../../../../core/errors/describe-error.ts'
import { hasEnded, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { createJobValues } from '../../../../features/jobs/core/values.ts'
import { readFailedJobIds } from '../../../../features/jobs/schedules/failure-markers.ts'
import type {
  StoredSchedule,
  StoredSet,
} from '../../../../features/jobs/schedules/stored-schedule.ts'
import { decodeFinalError, unreadableText } from '../jobs/stored-entry.ts'
import { findStore } from '../stores.ts'

type RecentJobs = Pick<StoredSchedule, 'lastId' | 'previousId' | 'isPending'>

const idsMax = 250

/** @returns the error of a failing schedule, in one line. */
export type GetFailure = (schedule: RecentJobs) => string | undefined

/** @returns a function that reads the jobs of the given schedules. The failure markers of deleted jobs are read only once. */
export function createFailureReader(
  node: HoldfastNode,
  to: StoredSet['to'],
): (schedules: readonly RecentJobs[]) => Promise<GetFailure> {
  const values = createJobValues(node.encryption, to.name, `${to.kind} "${to.name}"`)
  let markers: Promise<ReadonlySet<string> | undefined> | undefined

  function errorOf(job: StoredJob): string | undefined {
    if (job.status === 'parked') return 'Its last run is parked.'
    try {
      const error = decodeFinalError(values, job)
      return error && formatErrorText(error)
    } catch (error) {
      return unreadableText(error)
    }
  }

  return async (schedules) => {
    if (schedules.every(({ lastId }) => lastId === undefined)) return () => undefined
    const store = await findStore(node, 'jobs')
    const jobs = new Map<string, StoredJob>()
    async function read(candidates: readonly (string | undefined)[]): Promise<void> {
      const ids = candidates.filter((id) => id !== undefined)
      for (let at = 0; at < ids.length; at += idsMax)
        for (const job of (await store?.get(to.name, ids.slice(at, at + idsMax))) ?? [])
          jobs.set(job.id, job)
    }
    function isOpen({ lastId = '', isPending = false }: RecentJobs): boolean {
      const status = jobs.get(lastId)?.status
      return status === undefined ? isPending : !hasEnded(status) && status !== 'parked'
    }
    await read(schedules.map(({ lastId }) => lastId))
    await read(schedules.filter(isOpen).map(({ previousId }) => previousId))
    const endedIdOf = (schedule: RecentJobs) =>
      (isOpen(schedule) ? schedule.previousId : schedule.lastId) ?? ''
    if (schedules.map(endedIdOf).some((id) => id !== '' && !jobs.has(id)))
      markers ??= findStore(node, 'records').then((records) => records && readFailedJobIds(records))
    const failedIds = await markers
    return (schedule) => {
      const id = endedIdOf(schedule)
      const job = jobs.get(id)
      if (job !== undefined) return errorOf(job)
      return failedIds?.has(id) ? 'Its last job failed, and is no longer retained.' : undefined
    }
  }
}
