/**
 * Record expiry on ZooKeeper. The value contains the expiry time, and the record's path is indexed under that hour. Any
 * process that has written an expiring record sweeps the index lists that are an hour old.
 *
 * The delay matters because a recreated znode counts its versions from 0, so a write in flight could mistake it for the old
 * one.
 */
import type { Clock, Timer } from '../../core/runtime/clock.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { reportSweep } from '../shared/connection/outages.ts'
import type { ZookeeperClient } from './client.ts'
import { ensure } from './names.ts'
import { fallbackOn } from './protocol/errors.ts'
import type { Change, Node } from './protocol/requests.ts'
import type { ZookeeperSessions } from './sessions.ts'

export interface RecordText {
  /** In ms since 1970; 0: never. */
  readonly endsMs: number
  readonly value: string
}

/** The expiry of a deleted record. It lies in the past, so the record counts as absent. */
export const tombstoneEndsMs = 1

export const encodeRecord = ({ endsMs, value }: RecordText): string => `${endsMs} ${value}`

export function decodeRecord({ value }: Node): RecordText {
  const blank = value.indexOf(' ')
  return { endsMs: Number(value.slice(0, blank)), value: value.slice(blank + 1) }
}

export interface RecordExpiry {
  isExpired(record: Pick<RecordText, 'endsMs'>): boolean
  /** Returns the index entry, which must be created atomically with the write. */
  indexEntry(client: ZookeeperClient, endsMs: number, path: string): Promise<Change>
  /** @returns how many records were deleted. */
  sweep(client: ZookeeperClient): Promise<number>
}

const hourMs = 3_600_000
const sweepEveryMs = 600_000
/** Deletions in flight, so that other requests of the session do not wait long. */
const batchSize = 100

export function recordExpiry(root: string, clock: Clock): RecordExpiry {
  const lists = `${root}/ends`
  /** The hours whose index list is known to exist. */
  const hours = new Set<number>()

  /** A rewritten record has a newer index entry. A tombstone does not store when it was deleted. */
  function isSweepable(node: Node, entry: Node): boolean {
    const { endsMs } = decodeRecord(node)
    if (endsMs === tombstoneEndsMs) return node.stat.modified <= entry.stat.created
    return endsMs !== 0 && endsMs <= clock.wallMs() - hourMs
  }

  /** @returns whether its record was deleted. */
  async function sweepEntry(client: ZookeeperClient, path: string): Promise<boolean> {
    const entry = await client.get(path)
    if (entry === undefined) return false // another process has swept it
    const node = entry.value === '' ? undefined : await client.get(entry.value)
    const isDead = node !== undefined && isSweepable(node, entry)
    if (isDead) {
      await client.change({ delete: entry.value, version: node.stat.version }).catch(ignoreConflict)
    }
    await client.change({ delete: path, version: -1 }).catch(ignoreConflict)
    return isDead
  }

  async function sweepList(client: ZookeeperClient, list: string): Promise<number> {
    const names = (await client.children(list)) ?? []
    let total = 0
    for (let first = 0; first < names.length; first += batchSize) {
      const batch = names.slice(first, first + batchSize)
      const deleted = await Promise.all(batch.map((name) => sweepEntry(client, `${list}/${name}`)))
      total += deleted.filter(Boolean).length
    }
    await client.change({ delete: list, version: -1 }).catch(ignoreConflict)
    return total
  }

  const expiry: RecordExpiry = {
    isExpired: ({ endsMs }) => endsMs !== 0 && endsMs <= clock.wallMs(),

    async indexEntry(client, endsMs, path) {
      const hour = Math.ceil(endsMs / hourMs)
      if (!hours.has(hour)) {
        await ensure(client, `${lists}/${hour}`)
        hours.add(hour)
        if (hours.size > 1_000) hours.clear()
      }
      return { create: `${lists}/${hour}/`, value: path, kind: 'sequential' }
    },

    async sweep(client) {
      const oldest = Math.floor(clock.wallMs() / hourMs) - 1
      const old = ((await client.children(lists)) ?? []).filter((hour) => Number(hour) <= oldest)
      const failures: unknown[] = []
      let total = 0
      for (const hour of old) {
        hours.delete(Number(hour))
        // A list that cannot be swept must not hold up the later ones.
        await sweepList(client, `${lists}/${hour}`).then(
          (count) => (total += count),
          (error: unknown) => failures.push(error),
        )
      }
      if (failures.length > 0) throw failures[0]
      return total
    },
  }
  return expiry
}

/** @returns A function to call after each write with an expiry. From the first call on, this process sweeps every ten minutes. */
export function sweeper(
  expiry: RecordExpiry,
  sessions: ZookeeperSessions,
  { clock, tasks, timers }: Pick<Runtime, 'clock' | 'tasks' | 'timers'>,
): () => void {
  const outage = sessions.outages('the sweep of expired records in ZooKeeper')
  let dueMs = Number.NEGATIVE_INFINITY
  let timer: Timer | undefined
  sessions.closed.addEventListener('abort', () => timer?.cancel(), { once: true })

  function start(): void {
    if (sessions.closed.aborted) return
    timer?.cancel()
    dueMs = Number.POSITIVE_INFINITY
    const client = sessions.main()
    tasks.spawn('zookeeper-sweep', async () => {
      await reportSweep(outage, expiry.sweep(client))
      if (sessions.closed.aborted) return
      dueMs = clock.monotonicMs() + sweepEveryMs
      timer = timers.schedule(sweepEveryMs, start, { background: true })
    })
  }
  return () => {
    if (clock.monotonicMs() >= dueMs) start()
  }
}

const ignoreConflict = fallbackOn(['no-node', 'other-version', 'not-empty'], undefined)
