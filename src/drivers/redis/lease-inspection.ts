/** `LeaseInspection` on Redis: lists the held names by scanning keys, evicts their holders, and reads wait queues. */

import type { LeaseInspection } from '../../core/ports/lease-store.ts'
import { requireLeaseName } from '../shared/lease-arguments.ts'
import type { RedisConnection } from './client.ts'
import { evictLockScript, waitersScript } from './lease-scripts.ts'
import { escapeGlob } from './namespace/prefix-move.ts'
import { evictSharedScript, heldScript, ifShared } from './shared-lease-scripts.ts'

/** How many keys the server scans for one page. That blocks its single thread for a few milliseconds. */
const scanCount = 1_000

export function redisLeaseInspection(
  connection: RedisConnection,
  keyPrefix: string,
  leaseKeys: (name: string) => readonly string[],
): LeaseInspection {
  return {
    async list(prefix, { after = '0/0' } = {}) {
      const [index, cursor = '0'] = after.split('/') // The primary's index, and its SCAN cursor.
      const [primary, ...remainingPrimaries] = (await connection.primaries()).slice(Number(index))
      if (!primary) return { names: [] }
      const pattern = `${escapeGlob(connection.keyPrefix + keyPrefix + prefix)}*}`
      const scan = ['SCAN', cursor, 'MATCH', pattern, 'COUNT', scanCount]
      const [next, prefixedKeys] = (await primary.command(...scan)) as [string, string[]]
      const keys = prefixedKeys.map((key) => key.slice(connection.keyPrefix.length))
      const groups = connection.isCluster ? keys.map((key) => [key]) : [keys]
      const requests = groups.map((group) => connection.script(heldScript, group, []))
      const held = (await Promise.all(requests)).flat()
      const names = keys
        .filter((_, at) => held[at] === 1)
        .map((key) => key.slice(keyPrefix.length, -1))
      if (next !== '0') return { names, next: `${index}/${next}` }
      return remainingPrimaries.length === 0 ? { names } : { names, next: `${Number(index) + 1}/0` }
    },
    async evict(name) {
      requireLeaseName(name)
      const keys = leaseKeys(name)
      const evicted = await connection
        .script(evictLockScript, keys, [])
        .catch(ifShared(() => connection.script(evictSharedScript, keys, [])))
      return evicted === 1
    },
    async waiters(name) {
      requireLeaseName(name)
      const waiters = await connection.script(waitersScript, leaseKeys(name), [])
      return (waiters as ([number, string] | [])[]).map((waiter) =>
        waiter.length === 0 ? {} : { holder: waiter[1], waitedMs: waiter[0] },
      )
    },
  }
}
