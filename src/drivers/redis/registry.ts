/**
 * `Registry` on Redis. One script implements all operations, and publishes changes to watchers.
 */
import type { Registry, RegistryCapabilities } from '../../core/ports/registry.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { scopeOf } from '../shared/names.ts'
import { createRegistry, type RegistryEngine } from '../shared/registry-store.ts'
import { subscribeWithRetry } from '../shared/subscribe-with-retry.ts'
import type { RedisConnection } from './client.ts'
import { registryKeys, registryScript } from './registry-script.ts'

const pollEveryMs = 2_000

const capabilities: RegistryCapabilities = {
  ttlMinMs: 100,
  noticeMs: pollEveryMs + 500,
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
  const hashTag = `{holdfast:registry:${scopeOf(namespace, '')}}`
  const keys = registryKeys.map((part) => `${hashTag}:${part}`)
  const runScript = (
    operation: 'open' | 'list' | 'close' | 'keep' | 'register' | 'deregister',
    id: string,
    key: string,
    value: string | number,
  ): Promise<unknown> =>
    connection.script(registryScript, keys, [operation, id, key, value, hashTag])

  const calls: RegistryEngine = {
    open: async (ttlMs) => BigInt(String(await runScript('open', '', '', ttlMs))),
    keepAlive: async (session, ttlMs) => (await runScript('keep', `${session}`, '', ttlMs)) === 1,
    async register(session, key, value) {
      const reply = await runScript('register', `${session}`, key, value)
      if (reply === -1) return 'over'
      return reply === 1 ? 'registered' : 'taken'
    },
    deregister: async (session, key) =>
      (await runScript('deregister', `${session}`, key, '')) === 1,
    async close(session) {
      await runScript('close', `${session}`, '', '')
    },
    async list(prefix) {
      const rows = (await runScript('list', '', prefix, '')) as readonly [string, string][]
      return rows.map(([key, stored]) => {
        const spaceIndex = stored.indexOf(' ')
        const incarnation = BigInt(stored.slice(0, spaceIndex))
        return { key, value: stored.slice(spaceIndex + 1), incarnation }
      })
    },
    subscribe: (onChange) =>
      subscribeWithRetry(runtime.timers, onChange, (notify) =>
        connection.subscribe(hashTag, { message: notify, missed: notify }),
      ),
  }
  return createRegistry(runtime, calls, capabilities, pollEveryMs, connection.outages)
}
