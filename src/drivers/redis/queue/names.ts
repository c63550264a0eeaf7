/**
 * The names of the queues in a namespace. `declare` adds each to a sorted set. Release 0.2 did not, so its queues are found by
 * one key scan, which each call continues for a bounded number of steps.
 */
import { namesMax } from '../../shared/queue-admin/admin.ts'
import type { RedisConnection } from '../client.ts'
import { escapeGlob } from '../namespace/prefix-move.ts'
import { isCommandDisabled, isDenied } from '../server/errors.ts'
import { allowOom } from '../server/out-of-memory.ts'

export interface QueueNames {
  add(queue: string): Promise<unknown>
  list(): Promise<readonly string[]>
}

const addScript = allowOom(`
if redis.call('ZCARD', KEYS[1]) < ${namesMax} then redis.call('ZADD', KEYS[1], 0, ARGV[1]) end`)
const readScript = `return redis.call('ZRANGE', KEYS[1], 0, -1)`

/** The most `SCAN` commands per server and call. Each covers about 1,000 keys. */
const scanStepsMax = 50

export function createQueueNames(connection: RedisConnection, namespace: string): QueueNames {
  const keys = [`{${namespace}:queue:}:names`]
  const prefix = `${connection.keyPrefix}{${namespace}:queue:`
  const suffix = '}:counter'
  const pattern = `${escapeGlob(prefix)}*${suffix}`
  const scanned = new Set<string>()
  const scans = new Map<string | undefined, { cursor: string; isDone: boolean }>()

  async function scan(server: RedisConnection): Promise<void> {
    const state = scans.get(server.address) ?? { cursor: '0', isDone: false }
    scans.set(server.address, state)
    for (let step = 0; step < scanStepsMax && !state.isDone; step += 1) {
      const reply = await server.command('SCAN', state.cursor, 'MATCH', pattern, 'COUNT', 1_000)
      const [cursor, matches] = reply as [string, string[]]
      for (const key of matches)
        if (scanned.size < namesMax) scanned.add(key.slice(prefix.length, -suffix.length))
      state.cursor = cursor
      state.isDone = cursor === '0'
    }
  }

  return {
    add: (queue) => connection.script(addScript, keys, [queue]),
    async list() {
      await Promise.all((await connection.primaries()).map(scan)).catch((error: unknown) => {
        // Without SCAN, a queue of 0.2 is listed once a later release has declared it.
        if (!isDenied(error) && !isCommandDisabled(error)) throw error
      })
      const declared = (await connection.script(readScript, keys, [])) as readonly string[]
      return [...new Set([...declared, ...scanned])]
    },
  }
}
