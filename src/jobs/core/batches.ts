/**
 * The batched store calls of one job name. Adds and writes share their batches with all names, and lookups only with each
 * other.
 */
import { createBatcher } from '../../drivers/shared/batcher.ts'
import type { JobWrite, WriteResult } from '../../ports/jobs/job-exchange.ts'
import type { AddResult, JobStore, NewJob } from '../../ports/jobs/job-store.ts'
import type { StoredJob } from '../../ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { requireOptionSupport } from './options.ts'
import { createPageSize, jobLengths } from './store/page-size.ts'
import { getStoreClient, type StoreClient } from './store/store-client.ts'

export interface NameClient {
  add(job: NewJob): Promise<AddResult>
  write(write: JobWrite): Promise<WriteResult>
  get(id: string): Promise<StoredJob | undefined>
  /** Also finds a job whose retention is over, if the store still has it. */
  getExpired(id: string): Promise<StoredJob | undefined>
}

export function createNameClient(
  node: HoldfastNode,
  open: () => Promise<JobStore>,
  name: string,
): NameClient {
  let opened: readonly [StoreClient, JobStore] | undefined
  let callsWaitingForOpen = 0
  const page = createPageSize(200)

  /** Opens the store first if needed. A call never overtakes earlier calls that are waiting for the store to open. */
  function withClient<Result>(
    call: (client: StoreClient, store: JobStore) => Promise<Result>,
  ): Promise<Result> {
    if (opened !== undefined && callsWaitingForOpen === 0) return call(...opened)
    callsWaitingForOpen += 1
    return open().then(
      (store) => {
        callsWaitingForOpen -= 1
        opened = [getStoreClient(node, store, name), store]
        return call(...opened)
      },
      (error: unknown) => {
        callsWaitingForOpen -= 1
        throw error
      },
    )
  }

  const createLookup = (includesExpired: boolean): NameClient['get'] =>
    createBatcher({
      defer: node.runtime.timers.defer,
      inFlightMax: 2,
      sizeMax: 200,
      weight: { of: () => 1 / page.current, max: 1 },
      async send(ids) {
        const reading = (await open()).get(name, [...new Set(ids)], includesExpired)
        const byId = new Map((await page.read(reading, jobLengths)).map((job) => [job.id, job]))
        return ids.map((id) => byId.get(id))
      },
    })

  return {
    add: (job) =>
      withClient(({ add }, store) => {
        requireOptionSupport(store, name, job)
        return add({ name, job })
      }),
    write: (write) => withClient(({ writes }) => writes.send({ name, write })),
    get: createLookup(false),
    getExpired: createLookup(true),
  }
}
