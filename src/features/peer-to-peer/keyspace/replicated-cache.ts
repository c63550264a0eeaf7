/**
 * A CacheStore in the memory of the nodes. Every change is a compare-and-set on a majority of the key's replicas. A read
 * contacts just enough replicas to intersect every majority: one of two, or two of three.
 */

import type { CacheAnswer, CacheStore } from '../../../core/ports/data/cache-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Request } from '../../../core/protocols/keyspace/types.ts'
import { join, type Vector } from '../../../core/protocols/keyspace/vector.ts'
import { cacheStore } from '../../../drivers/shared/cache/cache-store.ts'
import type { Changes } from '../../../drivers/shared/cache/change-log.ts'
import { assignShards, type ReplicaPlacement } from './placement.ts'
import { getReplicatedStore } from './replicated-store.ts'

/** The fill lease is the tag of the slot, so any other write revokes it. */
interface Slot extends CacheAnswer {
  readonly rightMs: number
}

/** The store has one space, that of its cache. */
export async function openReplicatedCache(
  node: HoldfastNode,
  name: string,
  options: ReplicaPlacement & { readonly timeoutMs: number },
): Promise<CacheStore> {
  const quorum = { read: Math.ceil(options.copies / 2), write: 1 }
  const definition = { ...options, kind: 'cache', name, quorum, evicts: true }
  const { call, position, shardOf, start } = getReplicatedStore(node, definition)
  await start()
  /** The replicas of a key fail as a group, when too few of them are left. */
  const groups = assignShards(options).map((members) => members.join(', '))

  /** Stores how long before the slot the value and the lease expire, so that only the members' clocks matter. */
  async function write(key: string, slot: Slot, condition: Pick<Request, 'expected'> = {}) {
    const retainMs = Math.max(slot.leftMs, slot.rightMs)
    const value = `${retainMs - slot.leftMs},${retainMs - slot.rightMs} ${slot.value ?? ''}`
    const tag = node.runtime.random.id('cache-right')
    const response = await call({ key, consistency: 'serial', value, retainMs, tag, ...condition })
    return response.status === 'ok' ? tag : undefined
  }

  async function read(key: string, consistency: Request['consistency']) {
    const { values, leftMs: slotMs = 0, tag = null } = await call({ key, consistency })
    const [text = '0,0 '] = values
    const end = text.indexOf(' ')
    const earlyMs = text.slice(0, end).split(',')
    const [leftMs = 0, rightMs = 0] = earlyMs.map((ms) =>
      Math.max(0, Math.floor(slotMs) - Number(ms)),
    )
    const value = text.slice(end + 1)
    // A member whose clock is behind can find time left for a value that was never there.
    const entry: CacheAnswer = leftMs > 0 && value !== '' ? { value, leftMs } : { leftMs: 0 }
    return { found: entry, rightMs, tag }
  }

  /** Also lists keys that were only filled, which costs a near tier one extra read. */
  async function changes(after: string | undefined): Promise<Changes> {
    const since: readonly Vector[] = after === undefined ? position() : JSON.parse(after)
    const responses = await Promise.all(
      since.map((changedSince, shard) =>
        call({ key: '', consistency: 'eventual', changedSince }, { shard }),
      ),
    )
    const isComplete = after !== undefined && responses.every(({ status }) => status === 'ok')
    return {
      position: JSON.stringify(
        responses.map((response, shard) => join(response.position, since[shard] ?? [])),
      ),
      keys: isComplete ? responses.flatMap(({ values }) => values) : 'all',
    }
  }

  return cacheStore(
    {
      capabilities: {
        valueMaxBytes: 524_288,
        stepMs: 1,
        watchEveryMs: 200,
        revives: 'on-failover-or-restart',
      },
      hasLaggingLog: true,
      changes: (_, after) => changes(after),
      servers: () => groups,
      serverOf: (_, key) => groups[shardOf(key) ?? 0],
      readMany: async (keys) => keys.map(async ({ key }) => (await read(key, 'eventual')).found),
      async claim({ space, key }, { ttlMs, staleMs }) {
        const { found, rightMs, tag } = await read(key, 'serial')
        if (rightMs > 0 || found.leftMs > staleMs) return found
        const token = await write(key, { ...found, rightMs: ttlMs }, { expected: tag })
        return token === undefined ? found : { ...found, right: { space, key, token } }
      },
      fill: async ({ key, token }, value, leftMs) =>
        (await write(key, { value, leftMs, rightMs: 0 }, { expected: token })) !== undefined,
      async release({ key, token }) {
        const { found } = await read(key, 'serial')
        await write(key, { ...found, rightMs: 0 }, { expected: token })
      },
      put: async (_, key, value, leftMs) => void (await write(key, { value, leftMs, rightMs: 0 })),
      async drop(_, keys) {
        await Promise.all(keys.map((key) => call({ key, consistency: 'serial', value: null })))
      },
    },
    node.runtime,
  )
}
