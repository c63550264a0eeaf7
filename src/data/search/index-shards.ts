/**
 * Shard routing: the shards of one index in this process. It opens them, sends each id to its shard, and runs their repair.
 */

import { CapabilityMissingError, LimitExceededError } from '../../errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { ShardDefinition } from '../../ports/search/search-store.ts'
import { anySignal } from '../../runtime/lifecycle/shared-signal.ts'
import { sleep } from '../../runtime/sleep.ts'
import { textHash } from '../../services/hashing/half-sip-hash.ts'
import { jumpBucket } from '../../services/hashing/jump-hash.ts'
import { createReplicaSet, type PreparedDocument, type ReplicaSet } from './replica-set.ts'
import { createShardReplica } from './shard-replica.ts'

export interface IndexDefinition extends Omit<ShardDefinition, 'shard' | 'copy'> {
  readonly confirmedBy: number
}

export interface IndexShards {
  all(): Promise<readonly ReplicaSet[]>
  /** Writes of one id take effect in the order of the calls, however long `prepare` takes. */
  write(id: string, prepare: () => Promise<PreparedDocument>): Promise<void>
}

const repairEveryMs = 5_000
const writesMax = 100_000

export function createIndexShards(
  node: HoldfastNode,
  { confirmedBy, ...definition }: IndexDefinition,
  signal: AbortSignal,
): IndexShards {
  const { index, shards, copies } = definition
  const hash = textHash()
  const lastWrites = new Map<string, Promise<void>>()
  let writeCount = 0
  let sets: readonly ReplicaSet[] | undefined

  async function all(): Promise<readonly ReplicaSet[]> {
    if (sets !== undefined) return sets
    const store = await node.port('search')
    const { distributes, copiesMax } = store.capabilities
    if (copies > copiesMax) {
      throw new CapabilityMissingError(
        `the search index "${index}" has ${copies} copies on ${copiesMax} engine(s); expected an engine for each: holdfast({ search: searchEngines([…]) })`,
      )
    }
    const managed = (count: number) => (distributes ? 1 : count)
    sets ??= Array.from({ length: managed(shards) }, (_, shard) => {
      const set = createReplicaSet(node, {
        name: distributes ? index : `${index}/${shard}`,
        replicas: Array.from({ length: managed(copies) }, (_, copy) =>
          createShardReplica(node, store, { ...definition, shard, copy }),
        ),
        confirmedBy: managed(confirmedBy),
        signal,
      })
      if (managed(copies) > 1) keepRepaired(node, set, anySignal([signal]))
      return set
    })
    return sets
  }

  async function writeAfter(
    earlier: Promise<void> | undefined,
    id: string,
    prepared: Promise<PreparedDocument>,
  ): Promise<void> {
    if (earlier !== undefined) await Promise.allSettled([prepared, earlier])
    const document = await prepared
    const opened = sets ?? (await all())
    await opened[opened.length > 1 ? jumpBucket(hash(id), opened.length) : 0]?.write(id, document)
  }

  return {
    all,
    async write(id, prepare) {
      if (writeCount >= writesMax) {
        throw new LimitExceededError(
          `${writesMax} writes to the search index "${index}" are in flight; wait for some`,
        )
      }
      const writing = writeAfter(lastWrites.get(id), id, prepare())
      lastWrites.set(id, writing)
      writeCount += 1
      try {
        await writing
      } finally {
        writeCount -= 1
        if (lastWrites.get(id) === writing) lastWrites.delete(id)
      }
    },
  }
}

function keepRepaired({ runtime }: HoldfastNode, set: ReplicaSet, signal: AbortSignal): void {
  runtime.tasks.spawn(`repair of search shard ${set.name}`, async () => {
    while (!signal.aborted) {
      await set.repair()
      await Promise.allSettled([sleep(runtime.timers, repairEveryMs, { signal, background: true })])
    }
  })
}
