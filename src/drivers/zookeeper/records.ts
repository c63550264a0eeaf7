/**
 * A `RecordStore` on ZooKeeper, without due times. A version is the zxid of the last write plus the base of the namespace. A
 * deleted record remains for an hour as a tombstone.
 */

import { StoreBusyError } from '../../errors.ts'
import type {
  Addition,
  RecordCapabilities,
  RecordStore,
  RecordWrite,
  StoredRecord,
} from '../../ports/record-store.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { sleep } from '../../runtime/sleep.ts'
import { applyAddition, serializeByKey } from '../shared/agreement/record-sums.ts'
import { requireName } from '../shared/names.ts'
import {
  requireAddition,
  requirePage,
  requireRecordName,
  requireTake,
  requireWrite,
  retainMsDefault,
} from '../shared/record-arguments.ts'
import { createBelow, decoded, encoded, ensure, rootOf } from './names.ts'
import { NodeRefusedError, unless } from './protocol/refusals.ts'
import type { Change, Node, Stat } from './protocol/requests.ts'
import { recordEnds, recordText, sweeper, textOf } from './record-ends.ts'
import { recordNodes } from './record-nodes.ts'
import { recordWatch } from './record-watch.ts'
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
const conflict = { baseMs: 2, capMs: 100, jitter: 'full' } as const

export function zookeeperRecords(
  sessions: ZookeeperSessions,
  { namespace, runtime }: { readonly namespace: string; readonly runtime: Runtime },
): RecordStore {
  const { clock, timers, random } = runtime
  const root = rootOf(namespace)
  const ends = recordEnds(root, clock)
  const inTurn = serializeByKey()
  const sweepIfDue = sweeper(ends, sessions, runtime)
  const nodes = recordNodes(ends, runtime, sweepIfDue)
  const { read, write, remember } = nodes
  const additions = openOnce(() => ensure(sessions.lasting(), `${root}/additions`))
  const folderOf = (space: string): string => `${root}/records/${encoded(space)}`
  const pathOf = (space: string, key: string): string => `${folderOf(space)}/${encoded(key)}`
  const wakeOf = (space: string): string => `${root}/wakes/${encoded(space)}`

  /** Creates the parent znodes early, so that even the first addition with an id takes one round trip. */
  async function prepared(): Promise<void> {
    const client = sessions.lasting()
    await additions()
    await ends.listed(client, clock.wallMs() + retainMsDefault, '')
  }

  async function put(given: RecordWrite): Promise<bigint | undefined> {
    const { space, key, expected, value, expiresInMs } = given
    const base = await sessions.base()
    const client = sessions.lasting()
    const path = pathOf(space, key)
    const endOf = (beforeMs: number): number => {
      if (expiresInMs === undefined) return beforeMs
      return expiresInMs === 0 ? 1 : Math.ceil(clock.wallMs()) + expiresInMs
    }
    if (expected === 'absent') {
      const text = { endsMs: endOf(0), value: value ?? '' }
      const made = await nodes
        .create(client, path, textOf(text), text.endsMs)
        .catch(unless('node-exists', undefined))
      if (made) return base + made.modified
      const node = await read(client, path)
      if (node && !ends.isOver(recordText(node))) return undefined
      const change = { set: path, value: textOf(text), version: node?.stat.version ?? -1 }
      const set = write(client, change, text.endsMs)
      const stat = await set.catch(unless(['other-version', 'no-node'], undefined))
      return stat && base + stat.modified
    }
    let seen = nodes.known(path)
    let present = value
    if (value === undefined || seen?.stat.modified !== expected - base) {
      const node = await read(client, path)
      if (node === undefined || node.stat.modified !== expected - base) return undefined
      seen = { stat: node.stat, endsMs: recordText(node).endsMs }
      present ??= recordText(node).value
    }
    if (ends.isOver(seen)) return undefined
    const endsMs = endOf(seen.endsMs)
    const text = textOf({ endsMs, value: endsMs === 1 ? '' : (present ?? '') })
    const change = { set: path, value: text, version: seen.stat.version }
    const stat = await write(client, change, endsMs).catch(
      unless(['other-version', 'no-node'], undefined),
    )
    if (stat === undefined) nodes.forget(path)
    return stat && base + stat.modified
  }

  async function add(space: string, key: string, addition: Addition): Promise<bigint | undefined> {
    const { id, retainMs = retainMsDefault } = addition
    const client = sessions.lasting()
    const path = pathOf(space, key)
    const remembered = `${root}/additions/${encoded(`${space}\0${key}\0${id ?? ''}`)}`
    let answered: Node | undefined
    for (let tries = 1; tries <= triesMax; tries += 1) {
      // If this process made the last addition, the cached value saves a round trip.
      const last = tries === 1 ? nodes.known(path) : undefined
      const isLast = last?.sum !== undefined
      const node = isLast ? undefined : await read(client, path)
      if (!isLast && id !== undefined) answered = await client.get(remembered)
      if (answered && !ends.isOver(recordText(answered))) return BigInt(recordText(answered).value)
      const before = isLast ? { endsMs: last.endsMs, value: last.sum } : node && recordText(node)
      const present = before && !ends.isOver(before) ? before : undefined
      const sum = applyAddition(key, present?.value, addition)
      if (sum === undefined && isLast) continue
      if (sum === undefined) return undefined
      const endsMs = present?.endsMs ?? 0
      const value = textOf({ endsMs, value: String(sum) })
      const version = isLast ? last.stat.version : node?.stat.version
      const changes: Change[] = [
        version === undefined ? { create: path, value } : { set: path, value, version },
      ]
      if (id !== undefined) {
        const endMs = Math.ceil(clock.wallMs()) + retainMs
        const answer = textOf({ endsMs: endMs, value: String(sum) })
        const { version: old } = answered?.stat ?? {}
        changes.push(
          old === undefined
            ? { create: remembered, value: answer }
            : { set: remembered, value: answer, version: old },
          await ends.listed(client, endMs, remembered),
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
      await sleep(timers, backoffMs(conflict, random, 'zookeeper-add', tries))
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
      const node = await read(sessions.lasting(), pathOf(space, key))
      if (node === undefined || ends.isOver(recordText(node))) return undefined
      return { key, value: recordText(node).value, version: base + node.stat.modified }
    },

    async put(given) {
      requireWrite(given, capabilities)
      const version = await put(given)
      const { space, wakes } = given
      if (wakes && version !== undefined) {
        const path = wakeOf(space)
        const client = sessions.lasting()
        const wake = client.change({ set: path, value: '', version: -1 })
        const first = (): Promise<unknown> => createBelow(client, { create: path, value: '' })
        wake.catch(first).catch(() => {}) // notifications are best-effort
      }
      return version
    },

    async add(space, key, addition) {
      requireRecordName(space, key)
      requireAddition(addition)
      await prepared()
      return inTurn(`${space}\0${key}`, () => add(space, key, addition))
    },

    async take(space, options) {
      requireTake(space, options, capabilities)
      return { records: [] } // never reached: due times are refused
    },

    async list(space, { after = '', limit }) {
      requirePage(space, { after, limit })
      const base = await sessions.base()
      const client = sessions.lasting()
      const folder = folderOf(space)
      const [, names = []] = await Promise.all([client.sync(folder), client.children(folder)])
      const from = Buffer.from(after)
      const keys = names
        .map((name) => ({ name, bytes: Buffer.from(decoded(name)) }))
        .filter(({ bytes }) => bytes.compare(from) > 0)
        .toSorted((one, other) => one.bytes.compare(other.bytes))
      const records: StoredRecord[] = []
      while (keys.length > 0 && records.length < limit) {
        const some = keys.splice(0, limit - records.length)
        const nodes = await Promise.all(some.map(({ name }) => client.get(`${folder}/${name}`)))
        for (const [index, node] of nodes.entries()) {
          if (node === undefined || ends.isOver(recordText(node))) continue
          const key = decoded(some[index]?.name ?? '')
          const { value } = recordText(node)
          records.push({ key, value, version: base + node.stat.modified })
        }
      }
      return records
    },

    watch(space, wake) {
      requireName('space', space, 100)
      return recordWatch(sessions, runtime, wakeOf(space), wake)
    },
  }
}
