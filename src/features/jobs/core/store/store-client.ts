/**
 * Batches a node's calls to the job store. The adds, writes and heartbeats of one tick each take one round trip for all names.
 * If the store has no `batch`, each name has its own client.
 */

import type { JobWrite, LeaseTerms, WriteResult } from '../../../../core/ports/jobs/job-exchange.ts'
import type {
  AddResult,
  BatchOptions,
  JobBatchStore,
  JobStore,
  Locked,
  NamedExchange,
  NamedJob,
  NewJob,
} from '../../../../core/ports/jobs/job-store.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { createBatcher, splitOnRefusal } from '../../../../core/primitives/calls/batcher.ts'
import { processWide } from '../../../../core/runtime/modules/process-wide.ts'
import { requireOptionSupport } from '../options.ts'
import { createIsolatedBatch, type IsolatedBatch, locked } from './isolated-batch.ts'
import { createPageSize, jobLengths } from './page-size.ts'

export interface NamedWrite {
  readonly name: string
  readonly write: JobWrite
}

/** A free slot of a local worker, which is kept for the job that is being added. Call one of its methods once. */
export interface OfferedSlot {
  readonly terms: LeaseTerms
  /** @param taken the job, if the store has leased it. */
  onResponse(taken: StoredJob | undefined): void
  onError(error: unknown): void
}

export interface EagerWorker {
  /** @returns `undefined` if the job should wait for an ordinary take. */
  offerSlot(id: string): OfferedSlot | undefined
}

export interface StoreClient {
  readonly batch: JobBatchStore
  /** The newest local worker of each name. */
  readonly workers: Map<string, EagerWorker>
  add(job: NamedJob): Promise<AddResult>
  /** One batch is in flight at a time, so the signals of a run are stored in the order of the calls. */
  readonly writes: IsolatedBatch<NamedWrite, WriteResult>
  /** Lease renewals have their own batch, so that no other call delays them. */
  renew(renewal: NamedWrite): Promise<WriteResult | Locked | Error>
}

export const writesMax = 200

/** Each value of output is a row, so a request of many short ones must be limited too. */
const valueOverhead = 100

const tagsLength = (tags: JobWrite['tags']): number =>
  tags === undefined ? 0 : JSON.stringify(tags).length

export const writeLength = ({
  entries,
  output,
  tags,
  move,
  progress,
}: Omit<JobWrite, 'id'>): number =>
  (output?.reduce((sum, value) => sum + value.length + valueOverhead, 0) ?? 0) +
  tagsLength(tags) +
  (entries?.reduce((sum, { value }) => sum + value.length, 0) ?? 0) +
  (move?.to === 'end' ? move.result.length : 0) +
  (move?.to === 'delete' && move.successor
    ? move.successor.input.length + writeLength(move.successor)
    : 0) +
  (progress?.length ?? 0)

const clients = processWide(
  'store-client.clients',
  () => new WeakMap<HoldfastNode, Map<string, StoreClient>>(),
)

/** @param store the node's port `jobs`. */
export function getStoreClient(node: HoldfastNode, store: JobStore, name: string): StoreClient {
  const nodeClients = clients.get(node) ?? new Map<string, StoreClient>()
  const key = store.batch === undefined ? name : ''
  const client =
    nodeClients.get(key) ?? createStoreClient(node, store.batch ?? asBatchStore(store, name))
  clients.set(node, nodeClients.set(key, client))
  return client
}

function asBatchStore(store: JobStore, name: string): JobBatchStore {
  return {
    add: (jobs) =>
      store.add(
        name,
        jobs.map(({ job }) => job),
      ),
    exchange: async ([request]) => [
      await store.exchange(name, (request as NamedExchange).exchange),
    ],
  }
}

function createStoreClient(node: HoldfastNode, batch: JobBatchStore): StoreClient {
  const workers = new Map<string, EagerWorker>()
  const createAddBatch = (): IsolatedBatch<NamedJob, AddResult> =>
    createIsolatedBatch<NamedJob, AddResult>(node, {
      sizeMax: 500,
      keyOf({ name, job: { id, debounce, unique } }) {
        if (unique !== undefined) return `${name}\0u${unique.key}`
        return debounce === undefined ? `${name}\0i${id}` : `${name}\0d${debounce.key}`
      },
      areKeysUnique: true,
      lengthOf: ({ job }) =>
        job.input.length + (job.entry?.value.length ?? 0) + tagsLength(job.tags),
      describe: ({ name, job }) => ({ name, id: job.id }),
      send(jobs, options) {
        if (jobs.some(({ job }) => (job.debounce ?? job.unique) !== undefined))
          return addWithKeys(batch, jobs, options)
        return addEagerly(batch, workers, jobs, options) ?? batch.add(jobs, options)
      },
    })
  // Children have their own batch, because a full store refuses new work but accepts the children that existing runs need to
  // finish.
  const children = createAddBatch()
  // Names are spread over two batches, so that client and server work at the same time. Each name keeps its order.
  const newWork = batch.isSerial ? [createAddBatch()] : [createAddBatch(), createAddBatch()]
  const byName = new Map<string, IsolatedBatch<NamedJob, AddResult>>()
  function batchFor(name: string): IsolatedBatch<NamedJob, AddResult> {
    const assigned = byName.get(name) ?? (newWork[byName.size % newWork.length] as typeof children)
    byName.set(name, assigned)
    return assigned
  }
  return {
    batch,
    workers,
    add: (named) => (named.job.hasParent ? children : batchFor(named.name)).send(named),
    writes: createIsolatedBatch<NamedWrite, WriteResult>(node, {
      sizeMax: writesMax,
      keyOf: ({ name, write }) => `${name}\0${write.id}`,
      areKeysUnique: false,
      lengthOf: ({ write }) => writeLength(write),
      describe: ({ name, write }) => ({ name, id: write.id }),
      send: (writes, options) => sendWrites(batch, writes, options),
    }),
    renew: createBatcher({
      defer: node.runtime.timers.defer,
      sizeMax: writesMax,
      inFlightMax: 1,
      send: splitOnRefusal((writes) => sendWrites(batch, writes, { isHeartbeat: true })),
    }),
  }
}

async function sendWrites(
  batch: JobBatchStore,
  items: readonly NamedWrite[],
  options: BatchOptions,
): Promise<readonly (WriteResult | Locked | Error)[]> {
  const byName = new Map<string, { readonly index: number; readonly writes: JobWrite[] }>()
  const positions = items.map(({ name, write }) => {
    const request = byName.get(name) ?? { index: byName.size, writes: [] }
    byName.set(name, request)
    return [request.index, request.writes.push(write) - 1] as const
  })
  const requests = [...byName].map(([name, { writes }]) => ({ name, exchange: { writes } }))
  const results = await batch.exchange(requests, options)
  return positions.map(([index, position]) => {
    const result = results[index]
    return result instanceof Error ? result : (result?.written[position] as WriteResult | Locked)
  })
}

/**
 * An eager start: a job that is added alone is leased to an idle worker of this process in the same call, which saves that
 * worker a round trip and the store a commit.
 * @returns `undefined` if the jobs must be added in the ordinary way.
 */
function addEagerly(
  batch: JobBatchStore,
  workers: StoreClient['workers'],
  jobs: readonly NamedJob[],
  { waitsForLocks }: BatchOptions,
): Promise<readonly (AddResult | Locked | Error)[]> | undefined {
  if (batch.addAndTake === undefined || jobs.length !== 1 || waitsForLocks) return undefined
  const named = jobs[0] as NamedJob
  if (named.job.delayMs > 0) return undefined
  const slot = workers.get(named.name)?.offerSlot(named.job.id)
  if (slot === undefined) return undefined
  return batch.addAndTake(named, slot.terms).then(
    (result) => {
      if (result instanceof Error) slot.onError(result)
      else slot.onResponse('taken' in result ? result.taken : undefined)
      return [result]
    },
    (error: unknown) => {
      slot.onError(error)
      throw error
    },
  )
}

/**
 * Adds a batch with debounced or unique jobs. These are batched by key instead of by id, which allows two cases that a store
 * does not expect. An id may occur twice, and the second job is then reported as locked so that it is sent afterwards. A job
 * may also have the id of a job whose input this batch has just replaced.
 */
async function addWithKeys(
  batch: JobBatchStore,
  jobs: readonly NamedJob[],
  options: BatchOptions,
): Promise<readonly (AddResult | Locked | Error)[]> {
  const ids = new Set<string>()
  const distinct: NamedJob[] = []
  for (const named of jobs) {
    const id = `${named.name}\0${named.job.id}`
    if (!ids.has(id)) distinct.push(named)
    ids.add(id)
  }
  const results = await batch.add(distinct, options)
  const replaced = new Map<string, AddResult>()
  let next = 0
  return jobs.map((named) => {
    if (named !== distinct[next]) return locked
    const result = results[next++] as AddResult | Locked | Error
    if (result instanceof Error) return result
    const { name, job } = named
    if (result.outcome === 'debounced')
      replaced.set(`${name}\0${result.id}`, { outcome: 'exists', input: job.input, meta: job.meta })
    return (result.outcome === 'exists' && replaced.get(`${name}\0${job.id}`)) || result
  })
}

/**
 * The batched store calls of one job name. Adds and writes share their batches with all names, and lookups only with each
 * other.
 */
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
