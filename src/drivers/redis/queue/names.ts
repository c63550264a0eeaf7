/**
 * The names of the queues in a namespace. `declare` adds each to a sorted set. Release 0.2 did not, so its queues are found by
 * a key scan, which each call continues for a bounded number of steps.
 */
import type { Clock } from '../../../runtime/clock.ts'
import { namesMax } from '../../shared/queue-admin/admin.ts'
import type { RedisConnection } from '../client.ts'
import { literal } from '../namespace/prefix-move.ts'
import { isDenied, isWithheld } from '../server/errors.ts'
import { whenFull } from '../server/when-full.ts'

export interface QueueNames {
  add(queue: string): Promise<unknown>
  all(): Promise<readonly string[]>
}

const addScript = whenFull(`
if redis.call('ZCARD', KEYS[1]) < ${namesMax} then redis.call('ZADD', KEYS[1], 0, ARGV[1]) end`)
const readScript = `return redis.call('ZRANGE', KEYS[1], 0, -1)`

/** The most `SCAN` commands per server and call. Each covers about 1,000 keys. */
const stepsMax = 50
const rescanMs = 300_000

export function queueNames(
  connection: RedisConnection,
  clock: Clock,
  namespace: string,
): QueueNames {
  const keys = [`{${namespace}:queue:}:names`]
  const head = `${connection.keyPrefix}{${namespace}:queue:`
  const tail = '}:counter'
  const pattern = `${literal(head)}*${tail}`
  const scanned = new Set<string>()
  const scans = new Map<string | undefined, { cursor: string; resumeAtMs: number }>()

  async function scan(server: RedisConnection): Promise<void> {
    const state = scans.get(server.address) ?? { cursor: '0', resumeAtMs: 0 }
    scans.set(server.address, state)
    for (let step = 0; step < stepsMax && clock.monotonicMs() >= state.resumeAtMs; step += 1) {
      const answer = await server.command('SCAN', state.cursor, 'MATCH', pattern, 'COUNT', 1_000)
      const [cursor, found] = answer as [string, string[]]
      for (const key of found)
        if (scanned.size < namesMax) scanned.add(key.slice(head.length, -tail.length))
      state.cursor = cursor
      if (cursor === '0') state.resumeAtMs = clock.monotonicMs() + rescanMs
    }
  }

  return {
    add: (queue) => connection.script(addScript, keys, [queue]),
    async all() {
      await Promise.all((await connection.primaries()).map(scan)).catch((error: unknown) => {
        // Without SCAN, a queue of 0.2 is listed once a later release has declared it.
        if (!isDenied(error) && !isWithheld(error)) throw error
      })
      const declared = (await connection.script(readScript, keys, [])) as readonly string[]
      return [...new Set([...declared, ...scanned])]
    },
  }
}
