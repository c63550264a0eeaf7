/**
 * Group commit for callers: what is added, written or read in one turn of the event loop travels together.
 */

import { turnBatch } from '../../drivers/shared/turn-batch.ts'
import { withUnknownOutcome } from '../../errors/inner-outcome.ts'
import type { JobWrite, WriteResult } from '../../ports/jobs/job-exchange.ts'
import type { AddResult, JobStore, NewJob } from '../../ports/jobs/job-store.ts'
import type { StoredJob } from '../../ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../ports/node.ts'

/** The characters of one request, beyond which it takes no more. */
export const requestLengthMax = 2_000_000
export const writesMax = 200

export const lengthOfWrite = ({ entries, move, progress }: Omit<JobWrite, 'id'>): number =>
  (entries?.reduce((sum, { value }) => sum + value.length, 0) ?? 0) +
  (move?.to === 'end' ? move.result.length : 0) +
  (progress?.length ?? 0)

export interface Batches {
  add(job: NewJob): Promise<AddResult>
  write(write: JobWrite): Promise<WriteResult>
  get(id: string): Promise<StoredJob | undefined>
}

/** One batch of each kind is in flight at a time, so jobs are added, and signals stored, in the order of the calls. */
export function batchesOf(
  node: HoldfastNode,
  open: () => Promise<JobStore>,
  name: string,
): Batches {
  const common = { defer: node.runtime.timers.defer, inFlightMax: 1 }
  let serial = 0
  const distinct = (): string => `${serial++}`
  return {
    add: turnBatch({
      ...common,
      sizeMax: 500,
      keyOf: ({ id, debounce }) => (debounce === undefined ? `i${id}` : `d${debounce.key}`),
      weight: { of: ({ input }) => input.length, max: requestLengthMax },
      ask: async (jobs) => addDistinct(await open(), name, jobs),
    }),
    write: turnBatch<JobWrite, WriteResult>({
      ...common,
      sizeMax: writesMax,
      keyOf: distinct,
      weight: { of: lengthOfWrite, max: requestLengthMax },
      ask: async (writes) => (await (await open()).exchange(name, { writes })).written,
    }),
    get: turnBatch({
      ...common,
      inFlightMax: 2,
      sizeMax: 200,
      async ask(ids) {
        const jobs = await (await open()).get(name, [...new Set(ids)])
        const byId = new Map(jobs.map((job) => [job.id, job]))
        return ids.map((id) => byId.get(id))
      },
    }),
  }
}

/** A debounced job was batched by its key, so its id may repeat; the store takes each id once. */
async function addDistinct(
  store: JobStore,
  name: string,
  jobs: readonly NewJob[],
): Promise<readonly AddResult[]> {
  if (jobs.every(({ debounce }) => debounce === undefined)) return store.add(name, jobs)
  const ids = new Set<string>()
  const repeatAt = jobs.findIndex(({ id }) => ids.size === ids.add(id).size)
  if (repeatAt < 0) return store.add(name, jobs)
  const first = await store.add(name, jobs.slice(0, repeatAt))
  const rest = await addDistinct(store, name, jobs.slice(repeatAt)).catch((error: unknown) => {
    throw withUnknownOutcome(error)
  })
  return [...first, ...rest]
}
