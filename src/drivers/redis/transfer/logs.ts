/**
 * Logs in Redis, for `holdfast move`. An entry's time is part of its stream id. When a page is written again, the partition's
 * count shows which entries already exist.
 */
import type { Collection } from '../../../core/ports/transfer/collection.ts'
import type { LogItem } from '../../../core/ports/transfer/log-items.ts'
import {
  type LogReader,
  type LogWriter,
  logCollection,
  type PositionFormat,
} from '../../shared/transfer/logs.ts'
import { pageCountMax, pageSizeMax } from '../../shared/transfer/message-tables.ts'
import { formatPosition, parsePosition, toStreamId } from '../logs/entries.ts'
import { startPosition } from '../logs/groups.ts'
import { redisLogKeys } from '../logs/keys.ts'
import { holdersScript, setHolderScript } from '../logs/scripts.ts'
import { encodeMessage } from '../queue/message.ts'
import type { RedisTransferContext } from './context.ts'
import { parseEntry, scanKeySuffixes } from './messages.ts'

const format: PositionFormat = {
  zero: formatPosition(0, 0, 0),
  next(previous, appendedAtMs) {
    const [timeMs, sequence, number] = parsePosition(previous)
    return formatPosition(appendedAtMs, appendedAtMs > timeMs ? 0 : sequence + 1, number + 1)
  },
  before: (first) => formatPosition(0, 0, parsePosition(first)[2] - 1),
  floor: (timeMs) => formatPosition(0, 0, 1_024 * timeMs),
  isBehind: (checkpoint, removed) => parsePosition(checkpoint)[2] < parsePosition(removed)[2],
}

/** KEYS: counts, stream. ARGV: partition. Returns the number of the last removed entry. */
const removedScript = `
local first = redis.call('XRANGE', KEYS[2], '-', '+', 'COUNT', 1)[1]
return first and first[2][2] - 1 or tonumber(redis.call('HGET', KEYS[1], ARGV[1]) or 0)`

/** KEYS: stream. ARGV: the id after which to read. It reads in small steps, because entries can be large. */
const readScript = `
local entries, size, after = {}, 0, ARGV[1]
repeat
  local found = redis.call('XRANGE', KEYS[1], '(' .. after, '+', 'COUNT', 10)
  for _, entry in ipairs(found) do
    entries[#entries + 1] = { entry[1] .. '-' .. entry[2][2], entry[2][4] }
    size, after = size + #entry[2][4], entry[1]
  end
until #found < 10 or #entries >= ${pageCountMax} or size >= ${pageSizeMax}
return entries`

const checkpointScript = `return redis.call('HMGET', KEYS[1], 'begin', ARGV[1] .. ':position')`

/** KEYS: counts, stream. ARGV: partition, the number of the last entry; then id, number and text of each entry. */
const writeScript = `
local stored = redis.call('XLEN', KEYS[2]) > 0 and tonumber(redis.call('HGET', KEYS[1], ARGV[1])) or 0
for at = 3, #ARGV, 3 do
  if tonumber(ARGV[at + 1]) > stored then redis.call('XADD', KEYS[2], ARGV[at], 'n', ARGV[at + 1], 'e', ARGV[at + 2]) end
end
redis.call('HSET', KEYS[1], ARGV[1], ARGV[2])`

/** KEYS: group. ARGV: partition, and the checkpoint or nothing. */
const writeCheckpointScript = `
redis.call('HSET', KEYS[1], 'begin', '')
if ARGV[2] ~= '' then redis.call('HSET', KEYS[1], ARGV[1] .. ':position', ARGV[2]) end`

export function redisLogTransfer(context: RedisTransferContext): Collection<LogItem> {
  const { connection, runtime, namespace } = context
  const { script } = connection
  const keys = redisLogKeys(context)
  const scan = () => scanKeySuffixes(connection, `{${namespace}:log:`)
  /** Only a scan of all keys finds the groups, so one scan serves all logs until the next write. */
  let scanned: readonly string[] | undefined

  async function partitionKeys(
    log: string,
    partition: number,
  ): Promise<[counts: string, stream: string]> {
    // The settings say whether the log is sharded. They may not be cached, if another process handled the previous page.
    await keys.readShape(log)
    return [keys.counts(log, partition), keys.stream(log, partition)]
  }

  const reader: LogReader = {
    async names() {
      scanned = undefined
      const suffix = '}:settings'
      const names = (await scan()).flatMap((key) =>
        key.endsWith(suffix) ? key.slice(0, -suffix.length) : [],
      )
      return [...new Set(names)].sort()
    },
    shape: keys.readShape,
    async holders(log) {
      const fields = (await script(holdersScript, [keys.key(log, 'holders')], [])) as string[]
      return fields.filter((_, index) => index % 2 === 0)
    },
    async removed(log, partition) {
      const number = Number(
        await script(removedScript, await partitionKeys(log, partition), [partition]),
      )
      return number === 0 ? undefined : formatPosition(0, 0, number)
    },
    async checkpoints(log, partition) {
      const prefix = `${log}}:group:`
      scanned ??= await scan()
      const groupKeys = new Set(scanned.filter((key) => key.startsWith(prefix)))
      const requests = [...groupKeys].map(async (key) => {
        const group = key.slice(prefix.length)
        const reply = await script(checkpointScript, [keys.key(log, `group:${group}`)], [partition])
        const [begin, position] = reply as (string | null)[]
        return { group, position: position || startPosition(begin || '', partition) || undefined }
      })
      return Promise.all(requests)
    },
    async entries(log, partition, after) {
      const [, stream] = await partitionKeys(log, partition)
      const rows = (await script(readScript, [stream], [toStreamId(after)])) as [string, string][]
      return rows.map(([id, text]) => {
        const { publishedAtMs: _, ...entry } = parseEntry(text)
        const parts = parsePosition(id)
        return { ...entry, position: formatPosition(...parts), appendedAtMs: parts[0] }
      })
    },
  }

  const writer: LogWriter = {
    create: (log, { partitions, retainMs, lengthMax }) =>
      keys.declare(log, { partitions, retainMs, lengthMax }),
    addHolder: (log, group) => script(setHolderScript, [keys.key(log, 'holders')], [group, 1]),
    async add(log, { partition, entries, last, checkpoints }) {
      scanned = undefined
      const values = entries.flatMap((entry) => [
        toStreamId(entry.position),
        parsePosition(entry.position)[2],
        encodeMessage(entry, entry.appendedAtMs),
      ])
      await script(writeScript, await partitionKeys(log, partition), [
        partition,
        parsePosition(last)[2],
        ...values,
      ])
      for (const { group, position = '' } of checkpoints)
        await script(
          writeCheckpointScript,
          [keys.key(log, `group:${group}`)],
          [partition, position],
        )
    },
  }
  return logCollection(format, reader, writer, runtime.clock)
}
