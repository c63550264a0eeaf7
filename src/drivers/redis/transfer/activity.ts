/**
 * Finds the running processes of a namespace on Redis. Every process increments a key in its health check,
 * even when idle. Held locks and consumers count too.
 */
import type { Activity } from '../../../core/ports/transfer/transfer.ts'
import { scopeOf } from '../../shared/names.ts'
import type { RedisConnection } from '../client.ts'
import { escapeGlob, isNamespaceKey } from '../namespace/prefix-move.ts'
import { readClock } from './records.ts'
import { scanKeys } from './scan.ts'

/** Slightly longer than the 5 s between health checks. */
const quietMs = 6_500
const keysMax = 1_000

/** Returns the count, and the time by which the next check is expected. `OBJECT` fails under an LFU policy. */
const probeScript = `${readClock}
local idle = redis.pcall('OBJECT', 'IDLETIME', KEYS[1])
return { call('HGET', KEYS[1], 'count') or '', now + ${quietMs} - (type(idle) == 'number' and idle * 1000 or 0) }`

/** Returns when the last holder of a lock or member of a set expires, or 0. A free lock begins with `f` or `F`. */
const expiryScript = `${readClock}
local kind = call('TYPE', KEYS[1]).ok
if kind == 'zset' then return tonumber(call('ZRANGE', KEYS[1], -1, -1, 'WITHSCORES')[2]) end
if kind == 'string' and string.lower(call('GETRANGE', KEYS[1], 0, 0)) == 'h' then return now + call('PTTL', KEYS[1]) end
return 0`

function describeOwner(key: string): string | undefined {
  if (key.startsWith('{holdfast:probe-')) return 'a process'
  if (/^holdfast:lease:.*\}$/s.test(key)) return 'a held lock'
  if (/^\{holdfast:registry:.*\}:sessions$/s.test(key)) return 'a registered process'
  if (key.startsWith('{holdfast:')) return undefined
  if (key.endsWith('}:consumers')) return 'a consumer of a queue'
  return key.includes('}:members:') ? 'a consumer of a topic' : undefined
}

export function redisActivity(
  connection: RedisConnection,
  namespace: string,
): () => Promise<readonly Activity[]> {
  let watched: Map<string, string> | undefined
  /** Reading a key resets its idle time, so only the first reading of a count is used. */
  const probeEnds = new Map<string, number>()

  async function findKeys(): Promise<Map<string, string>> {
    const owners = new Map([[`{holdfast:probe-0:${scopeOf(namespace, '')}}`, 'a process']])
    for await (const keys of scanKeys(connection, `*${escapeGlob(namespace)}:*`)) {
      for (const key of keys) {
        const owner = isNamespaceKey(namespace, key) ? describeOwner(key) : undefined
        if (owner === 'a process' || (owner && owners.size < keysMax)) owners.set(key, owner)
      }
    }
    return owners
  }

  async function readActivity(key: string, owner: string): Promise<Activity> {
    if (owner !== 'a process') {
      return {
        what: owner,
        id: key,
        endsAtMs: Number(await connection.script(expiryScript, [key], [])),
      }
    }
    const [count, endsAtMs] = (await connection.script(probeScript, [key], [])) as [string, number]
    const id = `${key} ${count}`
    if (!probeEnds.has(id)) probeEnds.set(id, count === '' ? 0 : endsAtMs)
    return { what: owner, id, endsAtMs: probeEnds.get(id) }
  }

  return async () => {
    if (watched === undefined && (await isOnlyClient(connection))) return []
    watched ??= await findKeys()
    return Promise.all([...watched].map(([key, owner]) => readActivity(key, owner)))
  }
}

/** Whether no other client is connected, which saves the wait. */
async function isOnlyClient(connection: RedisConnection): Promise<boolean> {
  const lists = (await connection.primaries()).map(
    (primary) => primary.command('CLIENT', 'LIST', 'TYPE', 'normal').catch(() => ''), // This is often denied, and then the keys decide.
  )
  return (await Promise.all(lists)).every((list) => String(list).match(/^id=/gm)?.length === 1)
}
