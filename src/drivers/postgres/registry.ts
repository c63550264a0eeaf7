/**
 * `Registry` on Postgres. Each call is one statement, and watchers are notified of changes.
 */
import type { Registry, RegistryCapabilities, RegistryEntry } from '../../core/ports/registry.ts'
import { createPollBatcher } from '../../core/primitives/calls/shared-polls.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { scopeOf } from '../shared/names.ts'
import { createRegistry, type RegistryEngine } from '../shared/registry-store.ts'
import { subscribeWithRetry } from '../shared/subscribe-with-retry.ts'
import type { PostgresConnection } from './client.ts'
import {
  closeStatement,
  deregisterStatement,
  entriesStatement,
  keepAliveStatement,
  openStatement,
  registerStatement,
  registryChannel,
} from './registry-statements.ts'

const pollEveryMs = 2_000

const capabilities: RegistryCapabilities = {
  ttlMinMs: 100,
  noticeMs: pollEveryMs + 500,
  consistency: 'CP',
  notes: 'Changes are notified; the end of a session is found by polling.',
}

export interface PostgresRegistryOptions {
  readonly namespace: string
  readonly runtime: Runtime
}

/** Requires the tables of `001-baseline-registry.sql`. */
export function postgresRegistry(
  connection: PostgresConnection,
  { namespace, runtime }: PostgresRegistryOptions,
): Registry {
  const registry = scopeOf(namespace, '')

  async function listAll(prefixes: readonly string[]): Promise<RegistryEntry[][]> {
    const lists = prefixes.map((): RegistryEntry[] => [])
    const rows = await connection.query<EntryRow>(entriesStatement, [registry, prefixes])
    for (const { place, key, value, incarnation } of rows)
      lists[place - 1]?.push({ key, value, incarnation: BigInt(incarnation) })
    return lists
  }

  const engine: RegistryEngine = {
    async open(ttlMs, owner) {
      const values = [registry, owner, ttlMs]
      const [opened] = await connection.query<{ incarnation: string }>(openStatement, values)
      return BigInt(opened?.incarnation ?? 0)
    },
    async keepAlive(session, ttlMs) {
      const values = [registry, `${session}`, ttlMs]
      return (await connection.urgent.query(keepAliveStatement, values)).length === 1
    },
    async register(session, key, value) {
      const values = [registry, `${session}`, key, value]
      const [row] = await connection
        .query<{ alive: boolean; written: boolean }>(registerStatement, values)
        .catch(ignoreMissingSession)
      if (!row?.alive) return 'over'
      return row.written ? 'registered' : 'taken'
    },
    async deregister(session, key) {
      const values = [registry, `${session}`, key]
      return (await connection.query(deregisterStatement, values)).length === 1
    },
    async close(session) {
      await connection.query(closeStatement, [registry, `${session}`])
    },
    list: async (prefix) => (await listAll([prefix]))[0] as RegistryEntry[],
    poll: createPollBatcher(runtime.timers, listAll),
    subscribe: (onChange) =>
      subscribeWithRetry(runtime.timers, onChange, (notify) => {
        const message = (text: string): void => {
          if (text === registry) notify()
        }
        return connection.listen(registryChannel, { message, missed: notify })
      }),
  }
  return createRegistry(runtime, engine, capabilities, pollEveryMs, connection.outages)
}

interface EntryRow {
  readonly place: number
  readonly key: string
  readonly value: string
  readonly incarnation: string
}

/** A foreign key violation means that the entry's session has just been deleted. */
function ignoreMissingSession(error: unknown): [] {
  const { code } = ((error as Error).cause ?? {}) as { readonly code?: string }
  if (code === '23503') return []
  throw error
}
