/**
 * A lease is `WORKER.NUMBER@PROCESS`, and the receipt of a write under it is `NUMBER:LEASE`. The store keeps both with the job, so
 * they record which process ran it without a further write. Those of release 0.3 name no process.
 */
import type { StoredJob } from '../../../ports/jobs/stored-job.ts'
import type { Runtime } from '../../../runtime/runtime.ts'

export const newWorkerId = ({ random }: Runtime): string => random.id('job-lease').slice(0, 16)

/** A lease has at most 100 characters, and some engines store it as ASCII. */
export const shortProcessName = ({ identity }: Runtime): string =>
  identity.process.replace(/[^\w.:/-]/g, '_').slice(-64)

export function createLeaseNamer(runtime: Runtime, workerId: string): () => string {
  const suffix = `@${shortProcessName(runtime)}`
  let count = 0
  return () => `${workerId}.${(count++).toString(36)}${suffix}`
}

export const formatReceipt = (lease: string | undefined, number: number): string =>
  `${number}:${lease}`

export const parseWorkerId = (lease: string): string => lease.slice(0, lease.indexOf('.'))

export const parseProcessName = (leaseOrReceipt: string | undefined): string | undefined =>
  leaseOrReceipt?.split('@')[1]

/** Whether the job's previous lease expired. Maintenance then stores that lease in `receipt`. */
export const hasLostLease = ({ receipt }: StoredJob): boolean =>
  receipt?.includes('@') === true && !/^\d+:/.test(receipt)
