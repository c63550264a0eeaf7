/**
 * Batches the reads and writes of an `EntryStore`, for each space. Long values travel alone, so that they neither delay nor
 * fail other calls.
 */
import type {
  EntryStore,
  EntryWrite,
  VersionedEntry,
} from '../../../core/ports/data/entry-store.ts'
import { createBatcher, type SendBatch } from '../../../core/primitives/calls/batcher.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { batchedReads, type ReadBatch } from '../connection/batched-reads.ts'

export interface EntryRead {
  readonly key: string
  readonly needsVersion: boolean
}

export interface EntryBatches {
  readonly read: ReadBatch<EntryRead, VersionedEntry>
  /** The keys are distinct. Either every write has a value, or none has. */
  readonly write: SendBatch<EntryWrite, boolean>
}

const writtenLengthMax = 16_384

export function batchedEntries(
  { defer }: Timers,
  limits: { readonly sizeMax: number; readonly inFlightMax: number },
  batchesOf: (space: string) => EntryBatches,
): Pick<EntryStore, 'get' | 'put'> {
  const spaces = new Map<string, ReturnType<typeof createBatchers>>()

  function batcher<Request, Response>(
    send: SendBatch<Request, Response>,
    sizeMax = limits.sizeMax,
  ) {
    const sendAlone = async (request: Request) => (await send([request]))[0] as Response
    return createBatcher({ ...limits, sizeMax, failuresMax: 3, defer, send, sendAlone })
  }

  function createBatchers({ read, write }: EntryBatches) {
    return {
      read: batchedReads({ ...limits, failuresMax: 3, defer }, read),
      write: batcher(write),
      writeLong: batcher(write, 1),
      // Apart from the others, because a full engine still accepts these.
      expire: batcher(write),
    }
  }

  function batchersOf(space: string) {
    let batchers = spaces.get(space)
    if (batchers === undefined) {
      batchers = createBatchers(batchesOf(space))
      spaces.set(space, batchers)
    }
    return batchers
  }

  return {
    get: (space, key, needsVersion) => batchersOf(space).read({ key, needsVersion }),
    put(space, request) {
      const { write, writeLong, expire } = batchersOf(space)
      if (request.value === undefined) return expire(request)
      return request.value.length > writtenLengthMax ? writeLong(request) : write(request)
    },
  }
}

/** Every process locks rows in this order, so batches cannot deadlock. */
export const inLockOrder = (writes: readonly EntryWrite[]): EntryWrite[] =>
  writes.toSorted((one, other) => (one.key < other.key ? -1 : 1))
