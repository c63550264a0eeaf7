/**
 * `RecordStore` on Redis. Each call is one script. All records of a space share one hash tag, and `cluster/records.ts` shards
 * a space across several of these stores.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { shownValue } from '../../core/options/arguments.ts'
import type { EntryStore } from '../../core/ports/data/entry-store.ts'
import type {
  DueRecord,
  RecordCapabilities,
  RecordStore,
  StoredRecord,
} from '../../core/ports/record-store.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { requireName, scopeOf } from '../shared/names.ts'
import {
  requireAddition,
  requirePage,
  requireRecordName,
  requireTake,
  requireWrite,
  retainMsDefault,
} from '../shared/record-arguments.ts'
import { subscribeWithRetry } from '../shared/subscribe-with-retry.ts'
import type { RedisConnection } from './client.ts'
import { redisEntries } from './entries/entries.ts'
import {
  addScript,
  getScript,
  listDueScript,
  listScript,
  putScript,
  putWhenFullScript,
  takeScript,
} from './record-scripts.ts'

const capabilities: RecordCapabilities = {
  valueMaxBytes: 4_000_000,
  due: true,
  dueStepMs: 1,
  sharesUserTransaction: false,
  forgets: 'on-failover',
  notes:
    'A failover can lose the last writes. So can a power cut or a crash: up to two seconds with ' +
    '`appendfsync everysec`, none with `always`. Needs `maxmemory-policy noeviction`.',
}

/** How many due times one script examines, because it blocks the server. */
const ranksMax = 2_000

export interface RedisRecordsOptions {
  readonly namespace: string
  readonly timers: Timers
  /** In a cluster: which part of each space this store holds. */
  readonly bucket?: number
}

export interface RedisRecords extends RecordStore {
  readonly entries: Required<EntryStore>
  readonly listDue: NonNullable<RecordStore['listDue']>
}

export function recordTag(namespace: string, space: string, bucket?: number): string {
  return `{holdfast:records${bucket === undefined ? '' : `-${bucket}`}:${scopeOf(namespace, space)}}`
}

export const recordKeys = (tag: string): string[] =>
  ['versions', 'values', 'names', 'due', 'ends'].map((part) => `${tag}:${part}`)

export function redisRecords(
  connection: RedisConnection,
  { namespace, timers, bucket }: RedisRecordsOptions,
): RedisRecords {
  const spaceTag = (space: string): string => recordTag(namespace, space, bucket)
  const spaceKeys = (space: string): string[] => recordKeys(spaceTag(space))
  const channelOf = (space: string): string => recordTag(namespace, space)

  return {
    capabilities,
    entries: redisEntries(connection, timers, spaceKeys),

    async get(space, key) {
      requireRecordName(space, key)
      const reply = await connection.script(getScript, spaceKeys(space), [key])
      if (reply === null) return undefined
      const [version, value] = reply as [string, string]
      return { key, value, version: BigInt(version) }
    },

    async put(write) {
      requireWrite(write, capabilities)
      const { space, key, expected, value = '', dueInMs = '', expiresInMs = '', wakes } = write
      const channel = wakes ? channelOf(space) : ''
      const values = [key, String(expected), value, dueInMs, expiresInMs, channel]
      const source = expected === 'absent' && !write.evenIfFull ? putScript : putWhenFullScript
      const version = await connection.script(source, spaceKeys(space), values)
      return version === null ? undefined : BigInt(version as string)
    },

    async add(space, key, addition) {
      requireRecordName(space, key)
      requireAddition(addition)
      const { by, min = '', max = '', id, retainMs = retainMsDefault } = addition
      const dedupKey = `${spaceTag(space)}:id:${key.length}:${key}:${id ?? ''}`
      const values = [key, by, min, max, id === undefined ? '' : retainMs]
      const sum = await connection.script(addScript, [...spaceKeys(space), dedupKey], values)
      if (sum === '') {
        throw new InvalidArgumentError(
          `the record ${shownValue(key)} of ${space} does not hold a number`,
        )
      }
      return sum === null ? undefined : BigInt(sum as string)
    },

    async take(space, options) {
      requireTake(space, options, capabilities)
      const values = [options.limit, options.holdMs]
      const reply = await connection.script(takeScript, spaceKeys(space), values)
      const [nextInMs, rows] = reply as [number, Row[]]
      const records = rows.map(parseRecord)
      return nextInMs < 0 ? { records } : { records, nextInMs }
    },

    async list(space, page) {
      requirePage(space, page)
      const start = page.after ? `(${page.after}` : '-'
      const rows = await connection.script(listScript, spaceKeys(space), [start, page.limit])
      return (rows as Row[]).map(parseRecord)
    },

    async listDue(space, { prefix, limit }) {
      requirePage(space, { after: prefix, limit })
      const found = new Map<string, DueRecord>()
      for (let from = 0; found.size < limit; from += ranksMax) {
        const values = [prefix, limit - found.size, from, from + ranksMax - 1]
        const reply = await connection.script(listDueScript, spaceKeys(space), values)
        const [ranks, rows] = reply as [number, [...Row, dueInMs: number][]]
        for (const [key, value, version, dueInMs] of rows)
          found.set(key, { ...parseRecord([key, value, version]), dueInMs })
        if (ranks < ranksMax) break
      }
      return [...found.values()]
    },

    watch(space, wake) {
      requireName('space', space, 100)
      return subscribeWithRetry(timers, wake, (onChange) =>
        connection.subscribe(channelOf(space), { message: onChange, missed: onChange }),
      )
    },
  }
}

type Row = readonly [key: string, value: string, version: string]

function parseRecord([key, value, version]: Row): StoredRecord {
  return { key, value, version: BigInt(version) }
}
