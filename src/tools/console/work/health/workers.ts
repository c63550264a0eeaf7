/**
 * The workers of jobs and workflows: those that announce themselves, and those that only hold leases.
 */

import type { JobLease } from '../../../../core/ports/jobs/job-admin.ts'
import { type JobName, listUserNames } from '../../../../core/ports/jobs/job-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import {
  parseProcessName,
  parseWorkerId,
} from '../../../../features/jobs/core/worker/lease-format.ts'
import {
  type ListedWorker,
  readAnnouncedWorkers,
} from '../../../../features/jobs/core/worker/presence.ts'
import { findStore, readEach } from '../stores.ts'
import type { WorkWorker } from './types.ts'

const idsMax = 20

/** @param name limits the list to one job or workflow name. */
export async function listWorkers(node: HoldfastNode, name?: string): Promise<WorkWorker[]> {
  const store = await findStore(node, 'jobs')
  const admin = store?.admin
  if (store === undefined || admin === undefined) return []
  const names = (await listUserNames(store)).filter(
    (jobName) => name === undefined || jobName.name === name,
  )
  if (names.length === 0) return []
  const listed = await readAnnouncedWorkers(admin)
  const read = async (jobName: JobName) =>
    mergeWorkers(jobName, listed, await admin.leases(jobName.name, false))
  return (await readEach(names, read)).flat()
}

function mergeWorkers(
  { kind, name }: JobName,
  listed: readonly ListedWorker[],
  leases: readonly JobLease[],
): WorkWorker[] {
  type WorkerEntry = Pick<WorkWorker, 'process' | 'announced'> & { readonly ids: string[] }
  const byId = new Map<string, WorkerEntry>()
  for (const { id, process, machine, release, concurrency, startedAtMs, ...worker } of listed)
    if (worker.name === name)
      byId.set(id, { process, announced: { machine, release, concurrency, startedAtMs }, ids: [] })
  for (const { id, lease } of leases) {
    const process = parseProcessName(lease)
    if (process === undefined) continue
    const workerId = parseWorkerId(lease)
    const entry = byId.get(workerId) ?? { process, ids: [] }
    byId.set(workerId, entry)
    entry.ids.push(id)
  }
  return [...byId].map(([id, { ids, ...fields }]) => ({
    kind,
    name,
    id,
    ...fields,
    inFlight: ids.length,
    jobIds: ids.sort().slice(0, idsMax),
  }))
}
