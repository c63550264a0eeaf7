/**
 * `Registry` on Redis. One script implements all operations, and publishes changes to watchers.
 */
import type { Registry, RegistryCapabilities } from '../../ports/registry.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { scopeOf } from '../shared/names.ts'
import { createRegistry, type RegistryEngine } from '../shared/registry-store.ts'
import { subscribeWithRetry } from '../shared/subscribe-with-retry.ts'
import type { RedisConnection } from './client.ts'
import { registryKeys, registryScript } from './registry-script.ts'

const lookEveryMs = 2_000

const capabilities: RegistryCapabilities = {
  ttlMinMs: 100,
  noticeMs: lookEveryMs + 500,
  consistency: 'CP',
  notes:
    'Changes are published; a session that ended is found by the next poll. A failover can bring back entries or ' +
    'lose them: their sessions find out with the next heartbeat.',
}

export interface RedisRegistryOptions {
  readonly namespace: string
  readonly runtime: Runtime
}

export function redisRegistry(
  connection: RedisConnection,
  { namespace, runtime }: RedisRegistryOptions,
): Registry {
  const slot = `{holdfast:registry:${scopeOf(namespace, '')}}`
  const keys = registryKeys.map((part) => `${slot}:${part}`)
  const ask = (
    what: 'open' | 'list' | 'close' | 'keep' | 'register' | 'deregister',
    id: string,
    key: string,
    value: string | number,
  ): Promise<unknown> => connection.script(registryScript, keys, [what, id, key, value, slot])

  const calls: RegistryEngine = {
    open: async (ttlMs) => BigInt(String(await ask('open', '', '', ttlMs))),
    keepAlive: async (session, ttlMs) => (await ask('keep', `${session}`, '', ttlMs)) === 1,
    async register(session, key, value) {
      const answer = await ask('register', `${session}`, key, value)
      if (answer === -1) return 'over'
      return answer === 1 ? 'registered' : 'taken'
    },
    deregister: async (session, key) => (await ask('deregister', `${session}`, key, '')) === 1,
    async close(session) {
      await ask('close', `${session}`, '', '')
    },
    async list(prefix) {
      const rows = (await ask('list', '', prefix, '')) as readonly [string, string][]
      return rows.map(([key, stored]) => {
        const blank = stored.indexOf(' ')
        const incarnation = BigInt(stored.slice(0, blank))
        return { key, value: stored.slice(blank + 1), incarnation }
      })
    },
    subscribe: (changed) =>
      subscribeWithRetry(runtime.timers, changed, (notify) =>
        connection.subscribe(slot, { message: notify, missed: notify }),
      ),
  }
  return createRegistry(runtime, calls, capabilities, lookEveryMs, connection.outages)
}
