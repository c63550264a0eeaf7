/**
 * A `RecordStore` on ZooKeeper, without due times. A version is the zxid of the last write plus the base of the namespace. A
 * deleted record remains for an hour as a tombstone.
 *
 * A write is a compare-and-set on the znode's own version number, which `nodes` caches beside the zxid for records that
 * this process has seen. A record that has expired, or is a tombstone, counts as absent until the sweep of
 * `record-expiry.ts` deletes its znode.
 */

import { StoreBusyError } from '../../core/errors/errors.ts'
import type {
  Addition,
  RecordCapabilities,
  RecordStore,
  RecordWrite,
  StoredRecord,
} from '../../core/ports/record-store.ts'
import { backoffMs } from '../../core/runtime/backoff.ts'
import { openOnce } from '../../core/runtime/lifecycle/open-once.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { applyAddition, serializeByKey } from '../shared/coordination/record-sums.ts'
import { requireName } from '../shared/names.ts'
import {
  requireAddition,
  requirePage,
  requireRecordName,
  requireTake,
  requireWrite,
  retainMsDefault,
} from '../shared/record-arguments.ts'
import { createBelow, decodeName, encodeName, ensure, rootOf } from './names.ts'
import { fallbackOn, NodeRefusedError } from './protocol/errors.ts'
import type { Change, Node, Stat } from './protocol/requests.ts'
import {
  decodeRecord,
  encodeRecord,
  recordExpiry,
  sweeper,
  tombstoneEndsMs,
} from './record-expiry.ts'
import { recordNodes } from './record-nodes.ts'
import type { ZookeeperSessions } from './sessions.ts'

const capabilities: RecordCapabilities = {
  valueMaxBytes: 1_000_000,
  due: false,
  dueStepMs: 0,
  sharesUserTransaction: false,
  forgets: 'never',
  notes:
    'For coordination, not for bulk data: servers keep all of it in memory, and the names of a space must fit into one answer of ' +
    '64 MiB. Records expire by the clocks of the client machines: keep them synchronized.',
}

/** The limit of attempts when other processes write concurrently. */
const triesMax = 100
const conflictBackoff = { baseMs: 2, capMs: 100, jitter: 'full' } as const

const ignoreConflict = fallbackOn(['other-version', 'no-node'], undefined)

/** A change that fails if the znode has been created or written since it was read. */
const createOrSet = (path: string, value: string, version: number | undefined): Change =>
  version === undefined ? { create: path, value } : { set: path, value, version }

export function zookeeperRecords(
  sessions: ZookeeperSessions,
  { namespace, runtime }: { readonly namespace: string; readonly runtime: Runtime },
): RecordStore {
  const { clock, timers, random } = runtime
  const root = rootOf(namespace)
  const expiry = recordExpiry(root, clock)
  const serialize = serializeByKey()
  const sweepIfDue = sweeper(expiry, sessions, runtime)
  const nodes = recordNodes(expiry, runtime, sweepIfDue)
  const { read, write, remember } = nodes
  const additions = openOnce(() => ensure(sessions.main(), `${root}/additions`))
  const folderOf = (space: string): string => `${root}/records/${encodeName(space)}`
  const pathOf = (space: string, key: string): string => `${folderOf(space)}/${encodeName(key)}`
  const wakePath = (space: string): string => `${root}/wakes/${encodeName(space)}`

  /** Creates the parent znodes early, so that even the first addition with an id takes one round trip. */
  async function prepareAdditions(): Promise<void> {
    const client = sessions.main()
    await additions()
    await expiry.indexEntry(client, clock.wallMs() + retainMsDefault, '')
  }

  /** @param currentMs The record's expiry so far, which a write without `expiresInMs` keeps. */
  function endsMsAfter({ expiresInMs }: RecordWrite, currentMs: number): number {
    if (expiresInMs === undefined) return currentMs
    return expiresInMs === 0 ? tombstoneEndsMs : Math.ceil(clock.wallMs()) + expiresInMs
  }

  async function put(request: RecordWrite): Promise<bigint | undefined> {
    const { expected } = request
    const base = await sessions.base()
    const stat = await (expected === 'absent' ? insert(request) : update(request, expected - base))
    return stat && base + stat.modified
  }

  /** Creates the znode, or overwrites one whose record has ended. */
  async function insert(request: RecordWrite): Promise<Stat | undefined> {
    const client = sessions.main()
    const path = pathOf(request.space, request.key)
    const endsMs = endsMsAfter(request, 0)
    const text = encodeRecord({ endsMs, value: request.value ?? '' })
    const created = await nodes
      .create(client, path, text, endsMs)
      .catch(fallbackOn('node-exists', undefined))
    if (created) return created
    const node = await read(client, path)
    if (node && !expiry.isExpired(decodeRecord(node))) return undefined
    const change = { set: path, value: text, version: node?.stat.version ?? -1 }
    return write(client, change, endsMs).catch(ignoreConflict)
  }

  /** Overwrites a live record if its last write was the transaction `zxid`. */
  async function update(request: RecordWrite, zxid: bigint): Promise<Stat | undefined> {
    const client = sessions.main()
    const path = pathOf(request.space, request.key)
    let seen = nodes.cached(path)
    let { value } = request
    // The cache has no values, and a write without one must keep the stored value.
    if (value === undefined || seen?.stat.modified !== zxid) {
      const node = await read(client, path)
      if (node === undefined || node.stat.modified !== zxid) return undefined
      const stored = decodeRecord(node)
      seen = { stat: node.stat, endsMs: stored.endsMs }
      value ??= stored.value
    }
    if (expiry.isExpired(seen)) return undefined
    const endsMs = endsMsAfter(request, seen.endsMs)
    const text = encodeRecord({ endsMs, value: endsMs === tombstoneEndsMs ? '' : value })
    const change = { set: path, value: text, version: seen.stat.version }
    const stat = await write(client, change, endsMs).catch(ignoreConflict)
    if (stat === undefined) nodes.forget(path)
    return stat
  }

  /**
   * Adds to a counter by compare-and-set. An addition with an id also stores its sum in a znode of its own, in the same
   * transaction, and a repeat returns that sum. The first try may skip all reads, because a wrong guess fails its write.
   */
  async function add(space: string, key: string, addition: Addition): Promise<bigint | undefined> {
    const { id, retainMs = retainMsDefault } = addition
    const client = sessions.main()
    const path = pathOf(space, key)
    const dedupePath = `${root}/additions/${encodeName(`${space}\0${key}\0${id ?? ''}`)}`
    let dedupeNode: Node | undefined
    for (let tries = 1; tries <= triesMax; tries += 1) {
      // If this process made the last addition, the cached value saves a round trip.
      const last = tries === 1 ? nodes.cached(path) : undefined
      const isCached = last?.sum !== undefined
      const node = isCached ? undefined : await read(client, path)
      if (!isCached && id !== undefined) dedupeNode = await client.get(dedupePath)
      if (dedupeNode && !expiry.isExpired(decodeRecord(dedupeNode)))
        return BigInt(decodeRecord(dedupeNode).value)
      const before = isCached
        ? { endsMs: last.endsMs, value: last.sum }
        : node && decodeRecord(node)
      const present = before && !expiry.isExpired(before) ? before : undefined
      const sum = applyAddition(key, present?.value, addition)
      // A refusal is not checked by a write, so it must not rest on a cached value.
      if (sum === undefined && isCached) continue
      if (sum === undefined) return undefined
      const endsMs = present?.endsMs ?? 0
      const value = encodeRecord({ endsMs, value: String(sum) })
      const version = isCached ? last.stat.version : node?.stat.version
      const changes = [createOrSet(path, value, version)]
      if (id !== undefined) {
        const endMs = Math.ceil(clock.wallMs()) + retainMs
        const result = encodeRecord({ endsMs: endMs, value: String(sum) })
        changes.push(
          createOrSet(dedupePath, result, dedupeNode?.stat.version),
          await expiry.indexEntry(client, endMs, dedupePath),
        )
      }
      try {
        const [done] = await client.changeAll(changes)
        remember(path, { stat: done?.stat as Stat, endsMs, sum: String(sum) })
        if (id !== undefined) sweepIfDue()
        return sum
      } catch (error) {
        if (!(error instanceof NodeRefusedError)) throw error
        if (error.reason === 'no-node') await ensure(client, folderOf(space))
      }
      await sleep(timers, backoffMs(conflictBackoff, random, 'zookeeper-add', tries))
    }
    throw new StoreBusyError(
      `"${key}" of ${space} was changed concurrently in each of ${triesMax} attempts; try again`,
    )
  }

  return {
    capabilities,

    async get(space, key) {
      requireRecordName(space, key)
      const base = await sessions.base()
      const node = await read(sessions.main(), pathOf(space, key))
      if (node === undefined || expiry.isExpired(decodeRecord(node))) return undefined
      return { key, value: decodeRecord(node).value, version: base + node.stat.modified }
    },

    async put(request) {
      requireWrite(request, capabilities)
      const version = await put(request)
      const { space, wakes } = request
      if (wakes && version !== undefined) {
        const path = wakePath(space)
        const client = sessions.main()
        const wake = client.change({ set: path, value: '', version: -1 })
        const first = (): Promise<unknown> => createBelow(client, { create: path, value: '' })
        wake.catch(first).catch(() => {}) // notifications are best-effort
      }
      return version
    },

    async add(space, key, addition) {
      requireRecordName(space, key)
      requireAddition(addition)
      await prepareAdditions()
      return serialize(`${space}\0${key}`, () => add(space, key, addition))
    },

    async take(space, options) {
      requireTake(space, options, capabilities)
      return { records: [] } // never reached: due times are refused
    },

    async list(space, { after = '', limit }) {
      requirePage(space, { after, limit })
      const base = await sessions.base()
      const client = sessions.main()
      const folder = folderOf(space)
      const [, names = []] = await Promise.all([client.sync(folder), client.children(folder)])
      const from = Buffer.from(after)
      const keys = names
        .map((name) => ({ name, bytes: Buffer.from(decodeName(name)) }))
        .filter(({ bytes }) => bytes.compare(from) > 0)
        .toSorted((left, right) => left.bytes.compare(right.bytes))
      const records: StoredRecord[] = []
      while (keys.length > 0 && records.length < limit) {
        const batch = keys.splice(0, limit - records.length)
        const nodes = await Promise.all(batch.map(({ name }) => client.get(`${folder}/${name}`)))
        for (const [index, node] of nodes.entries()) {
          if (node === undefined || expiry.isExpired(decodeRecord(node))) continue
          const key = decodeName(batch[index]?.name ?? '')
          const { value } = decodeRecord(node)
          records.push({ key, value, version: base + node.stat.modified })
        }
      }
      return records
    },

    watch(space, wake) {
      requireName('space', space, 100)
      return recordWatch(sessions, runtime, wakePath(space), wake)
    },
  }
}

const rewatchMs = 500

/**
 * Notifies the watchers of a record space through a dedicated znode.
 * @returns A function that stops the watch. `wake` is not called after that.
 */
function recordWatch(
  sessions: ZookeeperSessions,
  { tasks, timers }: Pick<Runtime, 'tasks' | 'timers'>,
  path: string,
  wake: () => void,
): () => void {
  const stopped = new AbortController()
  const { signal } = stopped
  const outage = sessions.outages('the watch of records in ZooKeeper')
  let seen: bigint | undefined

  const changed = (): void => {
    if (!signal.aborted) tasks.spawn('zookeeper-record-watch', arm)
  }
  /** Watches fire once and must be set again. The zxid reveals any write in between. */
  async function arm(): Promise<void> {
    while (!signal.aborted) {
      try {
        const stat = await sessions.main().exists(path, changed)
        outage.recovered()
        const hasChanged = seen !== (stat?.modified ?? 0n)
        seen = stat?.modified ?? 0n
        if (hasChanged && !signal.aborted) wake()
        return
      } catch (error) {
        if ((error as { code?: string }).code === 'closed') return
        if (!signal.aborted) outage.failed(error)
        await sleep(timers, rewatchMs, { signal, background: true }).catch(() => {})
      }
    }
  }
  tasks.spawn('zookeeper-record-watch', arm)
  return () => stopped.abort()
}
