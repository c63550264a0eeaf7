/**
 * Who holds or held a job, and whether its lease has expired. The store keeps such a job `running` until a worker takes it over.
 */

import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import { parseProcessName } from '../../../../features/jobs/core/worker/lease-format.ts'
import type { WorkDetail, WorkEntry } from '../types.ts'

const expiredMessage =
  'The lease has expired: its worker crashed, is blocked, or has lost its connection.'

const isExpired = ({ state, dueAtMs }: StoredJob, nowMs: number): boolean =>
  state === 'running' && dueAtMs < nowMs

export const expiryOf = (job: StoredJob, nowMs: number): Partial<WorkEntry> =>
  isExpired(job, nowMs) ? { leaseExpiredAtMs: job.dueAtMs, error: expiredMessage } : {}

/** Adds the process to the facts and to the latest attempt. Failed attempts have theirs from the journal. */
export function withLease(detail: WorkDetail, job: StoredJob, nowMs: number): WorkDetail {
  const { status, state, lease, receipt } = job
  const process = parseProcessName(lease ?? receipt)
  const hasExpired = isExpired(job, nowMs)
  const { facts, notes = [], attemptList } = detail
  const last = attemptList?.at(-1)
  const isCurrentAttempt = detail.kind === 'job' && last?.status === status
  return {
    ...detail,
    facts: [
      ...facts.map((fact) =>
        hasExpired && fact.label === 'Lease until' ? { ...fact, label: 'Lease expired' } : fact,
      ),
      ...(state === 'running' && process !== undefined
        ? [{ label: 'Process', text: process }]
        : []),
    ],
    attemptList: isCurrentAttempt
      ? attemptList?.with(-1, {
          ...last,
          process: last.process ?? process,
          ...(hasExpired && { status: 'lease-expired' }),
        })
      : attemptList,
    notes: hasExpired
      ? [`${expiredMessage} The next worker of this name takes it over.`, ...notes]
      : notes,
  }
}
