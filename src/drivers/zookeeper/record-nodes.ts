/**
 * Reads and writes the znodes of records. It caches their versions, so that the last writer can write again without a read.
 */
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { ZookeeperClient } from './client.ts'
import { ensure } from './names.ts'
import { fallbackOn } from './protocol/errors.ts'
import { type Change, type Node, pathOf, type Stat } from './protocol/requests.ts'
import { decodeRecord, type RecordExpiry, tombstoneEndsMs } from './record-expiry.ts'

/** A node as it was when this process last saw it, without a large value. */
export interface CachedNode {
  readonly stat: Pick<Stat, 'version' | 'modified'>
  readonly endsMs: number
  /** If its value is a number that this process has written. */
  readonly sum?: string
}

export interface RecordNodes {
  cached(path: string): CachedNode | undefined
  remember(path: string, node: CachedNode): void
  forget(path: string): void
  read(client: ZookeeperClient, path: string): Promise<Node | undefined>
  /** Writes the znode, and indexes its expiry if it has one. */
  write(client: ZookeeperClient, change: Change, endsMs: number): Promise<Stat>
  /** The same for a new node; makes the folder of its space if it is the first one. */
  create(client: ZookeeperClient, path: string, text: string, endsMs: number): Promise<Stat>
}

const cacheSizeMax = 1_000
/** Shorter than the hour for which an expired znode remains, so that a recreated znode never matches the cache. */
const cacheTtlMs = 1_800_000

export function recordNodes(
  expiry: RecordExpiry,
  { clock }: Pick<Runtime, 'clock'>,
  sweepIfDue: () => void,
): RecordNodes {
  const cache = new Map<string, CachedNode & { readonly atMs: number }>()

  const nodes: RecordNodes = {
    cached(path) {
      const node = cache.get(path)
      return node && clock.monotonicMs() - node.atMs < cacheTtlMs ? node : undefined
    },

    remember(path, { stat: { version, modified }, ...text }) {
      cache.delete(path)
      cache.set(path, { stat: { version, modified }, ...text, atMs: clock.monotonicMs() })
      const [oldest = ''] = cache.keys()
      if (cache.size > cacheSizeMax) cache.delete(oldest)
    },

    forget: (path) => void cache.delete(path),

    async read(client, path) {
      const [, node] = await Promise.all([client.sync(path), client.get(path)])
      if (node) nodes.remember(path, { stat: node.stat, endsMs: decodeRecord(node).endsMs })
      else cache.delete(path)
      return node
    },

    async write(client, change, endsMs) {
      const path = pathOf(change)
      const changes = [change]
      if (endsMs !== 0) {
        // A tombstone is indexed under the time of the deletion.
        const listedMs = endsMs === tombstoneEndsMs ? clock.wallMs() : endsMs
        changes.push(await expiry.indexEntry(client, listedMs, path))
      }
      const [result] =
        changes.length > 1 ? await client.changeAll(changes) : [await client.change(change)]
      const stat = result?.stat as Stat
      nodes.remember(path, { stat, endsMs })
      if (endsMs !== 0) sweepIfDue()
      return stat
    },

    async create(client, path, text, endsMs) {
      const creating = (): Promise<Stat> =>
        nodes.write(client, { create: path, value: text }, endsMs)
      const created = await creating().catch(fallbackOn('no-node', undefined))
      if (created) return created
      await ensure(client, path.slice(0, path.lastIndexOf('/')))
      return creating()
    },
  }
  return nodes
}
