/**
 * Queues in Redis, for `holdfast move`. A moved message's token starts with its sequence number, so writing a page again adds
 * no duplicates.
 *
 * No key lists the tokens of a queue in order. The reader scans them all and keeps the next `tokensMax`, so a longer queue
 * takes several scans.
 *
 * `../queue/scripts.ts` describes the keys and the format of tokens and marks, which the scripts here read and write
 * directly.
 */
import type { Collection } from '../../../core/ports/transfer/collection.ts'
import type { MessageItem, QueueItem } from '../../../core/ports/transfer/queue-items.ts'
import { queueDefaults } from '../../shared/queue-arguments.ts'
import { pageCountMax, pageSizeMax } from '../../shared/transfer/message-tables.ts'
import {
  type PlacedMessage,
  type QueueReader,
  type QueueWriter,
  queueCollection,
} from '../../shared/transfer/queues.ts'
import { pauseScript } from '../queue/admin-scripts.ts'
import { encodeMessage } from '../queue/message.ts'
import { createQueueNames } from '../queue/names.ts'
import { prelude, queueKeys } from '../queue/scripts.ts'
import type { RedisTransferContext } from './context.ts'
import { parseEntry, scanKeySuffixes } from './messages.ts'

const tokensMax = 200_000

const summaryScript = `${prelude}
local function position(at) return call('ZRANGE', DEAD, at, at, 'WITHSCORES')[2] or 0 end
return { call('HGET', SETTINGS, 'lengthMax') or ${queueDefaults.lengthMax},
  call('HGET', SETTINGS, 'retainMs') or ${queueDefaults.retainMs},
  call('HEXISTS', ORDER, ''), call('HLEN', MESSAGES), position(0), position(-1) }`

/** ARGV: the scan's cursor, and the number after which tokens are wanted. */
const tokensScript = `${prelude}
local page, tokens, after = call('HSCAN', MESSAGES, ARGV[1], 'COUNT', 200), {}, tonumber(ARGV[2])
for i = 1, #page[2], 2 do
  if tonumber(string.sub(page[2][i], 1, 12), 16) > after then tokens[#tokens + 1] = page[2][i] end
end
return { page[1], tokens }`

/** ARGV: tokens. A message in flight is the only one that is neither dead nor listed under its id. */
const readScript = `${prelude}
local rows, size = {}, 0
for _, token in ipairs(ARGV) do
  if size >= ${pageSizeMax} then break end
  local entry, mark = call('HGET', MESSAGES, token), call('HGET', MARKS, token)
  if entry then
    local id, key = idAndKey(entry)
    local position, due = call('ZSCORE', DEAD, token), call('ZSCORE', DELAYED, token)
    local state = position and 'dead' or due and 'delayed'
      or call('ZSCORE', BLOCKED, key .. '\\0' .. token) and 'blocked' or 'ready'
    local isHeld = state == 'ready' and not string.find(call('HGET', IDS, id) or '', token, 1, true)
    rows[#rows + 1] = { token, entry, state, attemptsOf(mark) + (isHeld and 1 or 0), due or sinceOf(token, mark),
      position or 0, position and call('HGET', LETTERS, token) or '', position and key ~= '' and call('HGET', ORDER, key) or '' }
    size = size + #entry
  end
end
return rows`

type MessageRow = readonly [
  token: string,
  entry: string,
  state: MessageItem['state'],
  attempts: number,
  sinceMs: number | string,
  position: number | string,
  letter: string,
  order: string,
]

/** ARGV: the first rank. */
const readIdsScript = `${prelude}
return { now, call('ZRANGE', SEEN, ARGV[1], ARGV[1] + ${pageCountMax - 1}, 'WITHSCORES') }`

/** ARGV: the highest sequence or position. */
const counterScript = `${prelude}
if tonumber(call('GET', COUNTER) or 0) < tonumber(ARGV[1]) then call('SET', COUNTER, ARGV[1]) end`

/** ARGV: for each message its token, encoded form, state, value in `marks`, time, position, reason, and value in `keys`. */
const writeScript = `${prelude}
for at = 1, #ARGV, 8 do
  local token, entry, state, mark, since, position, reason, order = unpack(ARGV, at, at + 7)
  if call('HSETNX', MESSAGES, token, entry) == 1 then
    local id, key = idAndKey(entry)
    if mark ~= '' then call('HSET', MARKS, token, mark) end
    if order ~= '' then call('HSET', ORDER, key, order) end
    if state == 'dead' then
      call('ZADD', DEAD, position, token)
      call('HSET', LETTERS, token, since .. ':' .. reason)
      call('ZADD', LETTER_INDEX, 0, 'i' .. id .. '\\0' .. token)
      if key ~= '' then call('ZADD', LETTER_INDEX, 0, 'k' .. key .. '\\0' .. token) end
    else
      index(id, token)
      if state == 'delayed' then call('ZADD', DELAYED, since, token)
      elseif state == 'blocked' then call('ZADD', BLOCKED, 0, key .. '\\0' .. token)
      else call('RPUSH', listOf(token), token) end
    end
  end
end`

const writeIdsScript = `${prelude} call('ZADD', SEEN, unpack(ARGV))`

type RunScript = (queue: string, script: string, values?: (string | number)[]) => Promise<unknown>

export function redisQueueTransfer(context: RedisTransferContext): Collection<QueueItem> {
  const { connection, namespace, settings } = context
  const keyOf = (queue: string, part: string): string => `{${namespace}:queue:${queue}}:${part}`
  const runScript: RunScript = (queue, script, values = []) =>
    connection.script(
      script,
      queueKeys.map((part) => keyOf(queue, part)),
      values,
    )
  const writer: QueueWriter = {
    async create(queue, { lengthMax, retainMs, isPaused, messages, positionMax }) {
      await settings.declare(keyOf(queue, 'settings'), { given: { lengthMax, retainMs } })
      await createQueueNames(connection, namespace).add(queue)
      await runScript(queue, counterScript, [Math.max(messages, positionMax)])
      if (isPaused) await runScript(queue, pauseScript, ['pause'])
      return ''
    },
    async addMessages(queue, messages) {
      await runScript(queue, writeScript, messages.flatMap(toScriptValues))
      return ''
    },
    addIds: (queue, ids) =>
      runScript(
        queue,
        writeIdsScript,
        ids.flatMap(({ id, isCancelled, expiresAtMs }) => [
          expiresAtMs,
          isCancelled ? `\0${id}` : id,
        ]),
      ),
  }
  return queueCollection(createQueueReader(context, runScript), writer)
}

function createQueueReader(
  { connection, namespace }: RedisTransferContext,
  runScript: RunScript,
): QueueReader {
  /** The sorted tokens that follow `after`, from the last scan. */
  let readAhead = { queue: '', after: '', tokens: [] as string[] }

  async function scanTokens(queue: string, after: string): Promise<string[]> {
    const lowest = (tokens: string[]) => [...new Set(tokens)].sort().slice(0, tokensMax)
    let tokens: string[] = []
    let cursor = '0'
    do {
      const values = [cursor, Number.parseInt(after.slice(0, 12), 16)]
      const [next, page] = (await runScript(queue, tokensScript, values)) as [string, string[]]
      tokens.push(...page)
      if (tokens.length > 1.5 * tokensMax) tokens = lowest(tokens)
      cursor = next
    } while (cursor !== '0')
    return lowest(tokens)
  }

  return {
    async names() {
      const keys = await scanKeySuffixes(connection, `{${namespace}:queue:`)
      const names = keys.flatMap(
        (key) => /^(.+)\}:(?:counter|settings|keys)$/s.exec(key)?.[1] ?? [],
      )
      return [...new Set(names)].sort()
    },
    async summary(queue) {
      const reply = ((await runScript(queue, summaryScript)) as unknown[]).map(Number)
      const [lengthMax = 0, retainMs = 0, pauses, messages = 0, positionMin = 0, positionMax = 0] =
        reply
      const isPaused = pauses === 1
      return { lengthMax, retainMs, isPaused, messages, start: '0', positionMin, positionMax }
    },
    async messages(queue, after) {
      const isCached =
        readAhead.queue === queue && readAhead.after === after && readAhead.tokens.length > 0
      const tokens = isCached ? readAhead.tokens : await scanTokens(queue, after)
      const rows = (await runScript(
        queue,
        readScript,
        tokens.slice(0, pageCountMax),
      )) as MessageRow[]
      const last = rows.at(-1)?.[0] ?? ''
      readAhead = { queue, after: last, tokens: tokens.slice(tokens.indexOf(last) + 1) }
      return rows.map(parseMessage)
    },
    async ids(queue, after = '0') {
      const [nowMs, reply] = (await runScript(queue, readIdsScript, [after])) as [number, string[]]
      const items = reply.flatMap((member, index) => {
        const expiresAtMs = Number(reply[index + 1])
        if (index % 2 === 1 || expiresAtMs <= nowMs) return []
        const isCancelled = member.startsWith('\0')
        return {
          type: 'id' as const,
          id: member.slice(Number(isCancelled)),
          isCancelled,
          expiresAtMs,
        }
      })
      const isFull = reply.length === 2 * pageCountMax
      return isFull ? { items, next: String(Number(after) + pageCountMax) } : { items }
    },
  }
}

function parseMessage(row: MessageRow): PlacedMessage {
  const [token, entry, state, attempts, sinceMs, position, letter, order] = row
  const { publishedAtMs, ...message } = parseEntry(entry)
  const placed = {
    place: token,
    ...message,
    state,
    sinceMs: state === 'dead' ? Number.parseInt(letter, 10) : Number(sinceMs),
    isUrgent: token[12] === 'u',
    attempts,
    publishedAtMs: Math.floor(publishedAtMs),
  }
  if (state !== 'dead') return placed
  const reason = letter.slice(letter.indexOf(':') + 1)
  const parked = order.startsWith('parked:') && { parkedReason: order.slice('parked:'.length) }
  return { ...placed, letter: { position: Number(position), reason, ...parked } }
}

function toScriptValues(message: MessageItem): (string | number)[] {
  const { sequence, isUrgent, publishedAtMs, state, attempts, sinceMs, key, letter } = message
  const number = sequence.toString(16).padStart(12, '0')
  const token = `${number}${isUrgent ? 'u' : 'n'}${String(publishedAtMs).padStart(13, '0')}`
  const mark = attempts === 0 && sinceMs === publishedAtMs ? '' : `${attempts}:${sinceMs}`
  const parked = letter?.parkedReason === undefined ? '' : `parked:${letter.parkedReason}`
  const order = key !== undefined && letter === undefined ? 'open' : parked
  const entry = encodeMessage(message, publishedAtMs)
  return [token, entry, state, mark, sinceMs, letter?.position ?? 0, letter?.reason ?? '', order]
}
