/**
 * Shard routing: the shards of one stored index in this process. It opens them, sends each id to its shard, and runs their repair.
 */

import { CapabilityMissingError } from '../../core/errors/errors.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import type {
  IndexedDocument,
  SearchStore,
  ShardDefinition,
  StoredDocument,
} from '../../core/ports/search/search-store.ts'
import { anySignal } from '../../core/runtime/lifecycle/shared-signal.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { textHash } from '../services/hashing/half-sip-hash.ts'
import { jumpBucket } from '../services/hashing/jump-hash.ts'
import { type ApplyResult, createReplicaSet, type ReplicaSet } from './replica-set.ts'
import { createShardReplica, type ShardsContext } from './shard-replica.ts'

export interface IndexDefinition extends Omit<ShardDefinition, 'shard' | 'copy'> {
  readonly confirmedBy: number
}

/** It is stored as JSON. */
export interface ScanCursor {
  readonly shard: number
  readonly afterId?: string | undefined
}

export interface ScanPage {
  /** With tombstones. */
  readonly documents: readonly StoredDocument[]
  readonly next: ScanCursor | undefined
}

export interface IndexShards {
  readonly sets: readonly ReplicaSet[]
  /** The JSON of a document that one of `sets` has returned. */
  bodyOf(stored: StoredDocument): string
  apply(document: IndexedDocument): Promise<ApplyResult>
  /** By id, without those that are absent or deleted. */
  fetch(ids: readonly string[]): Promise<ReadonlyMap<string, StoredDocument>>
  scan(cursor: ScanCursor | undefined, limit: number): Promise<ScanPage>
  /** Makes all replicas catch up. Never rejects. */
  repair(): Promise<unknown>
  /** Ends the repair, and opens no more shards. */
  close(): void
}

const repairEveryMs = 5_000

/** @throws {CapabilityMissingError} */
export function requireEngines(store: SearchStore, index: string, copies: number): void {
  const { copiesMax } = store.capabilities
  if (copies <= copiesMax) return
  throw new CapabilityMissingError(
    `the search index "${index}" has ${copies} copies on ${copiesMax} engine(s); expected an engine for each: holdfast({ search: searchEngines([…]) })`,
  )
}

export function createIndexShards(
  { node, store, signal: stopped }: ShardsContext,
  { confirmedBy, ...definition }: IndexDefinition,
): IndexShards {
  const { index, shards, copies } = definition
  const { distributes } = store.capabilities
  const closed = new AbortController()
  const signal = anySignal([stopped, closed.signal])
  const hash = textHash()
  const managed = (count: number) => (distributes ? 1 : count)
  const sets = Array.from({ length: managed(shards) }, (_, shard) => {
    const set = createReplicaSet(node, {
      name: distributes ? index : `${index}/${shard}`,
      replicas: Array.from({ length: managed(copies) }, (_, copy) =>
        createShardReplica({ node, store, signal }, { ...definition, shard, copy }),
      ),
      confirmedBy: managed(confirmedBy),
      signal,
    })
    if (managed(copies) > 1) keepRepaired(node, set, anySignal([signal]))
    return set
  })
  const setOf = (id: string): ReplicaSet =>
    sets[sets.length > 1 ? jumpBucket(hash(id), sets.length) : 0] as ReplicaSet

  return {
    sets,
    bodyOf: ({ body }) => body,
    apply: (document) => setOf(document.id).apply(document),
    async fetch(ids) {
      const idsBySet = new Map<ReplicaSet, string[]>(sets.map((set) => [set, []]))
      for (const id of ids) idsBySet.get(setOf(id))?.push(id)
      const found = await Promise.all(
        [...idsBySet].map(([set, own]) =>
          own.length > 0 ? set.read((one) => one.fetch(own)) : [],
        ),
      )
      return new Map(found.flat().map((document) => [document.id, document]))
    },
    async scan({ shard, afterId } = { shard: 0 }, limit) {
      const documents = await sets[shard]?.read(async (one) => one.scan?.(afterId, limit))
      if (documents === undefined)
        throw new CapabilityMissingError(`the driver of the search index "${index}" has no scan()`)
      const last = documents[limit - 1]
      if (last !== undefined) return { documents, next: { shard, afterId: last.id } }
      return { documents, next: shard + 1 < sets.length ? { shard: shard + 1 } : undefined }
    },
    repair: () => Promise.all(sets.map((set) => set.repair())),
    close: () => closed.abort(),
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
