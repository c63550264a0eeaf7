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
import { versionAfter } from './record-statements.ts'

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

// The statements for the registry in Postgres. `registry` is the namespace. Entries are deleted with their session.

const registryChannel = 'holdfast_registry'

const fromNow = (ms: string): string => `clock_timestamp() + ${ms}::float8 * interval '1 ms'`
const notify = `pg_notify('${registryChannel}', $1::text)`

/** $1 registry, $2 owner, $3 time to live in ms. It also deletes sessions that expired over a minute ago. */
const openStatement: string = `with old as (
    select incarnation from holdfast_registry_session
      where registry = $1 and ends < now() - interval '1 minute' limit 100 for update skip locked),
  swept as (delete from holdfast_registry_session s using old
    where s.registry = $1 and s.incarnation = old.incarnation),
  next as (insert into holdfast_registry as r (registry, incarnation) values ($1, ${versionAfter('0')})
    on conflict (registry) do update set incarnation = ${versionAfter('r.incarnation')}
    returning incarnation)
  insert into holdfast_registry_session (registry, incarnation, owner, ends)
    select $1, incarnation, $2, ${fromNow('$3')} from next returning incarnation::text as incarnation`

/** $3 time to live in ms. It sends no notification, because each would take the server-wide notification lock at commit. */
const keepAliveStatement: string = `update holdfast_registry_session set ends = ${fromNow('$3')}
  where registry = $1 and incarnation = $2::bigint and ends > clock_timestamp()
  returning 1 as alive`

/**
 * $3 key, $4 value. The session is locked, so that it cannot be closed concurrently. A key is taken over only if its owner is
 * visible and expired, because an invisible session was opened after this statement began.
 */
const registerStatement: string = `with me as (
    select incarnation from holdfast_registry_session
      where registry = $1 and incarnation = $2::bigint and ends > clock_timestamp() for share),
  written as (
    insert into holdfast_registry_entry as e (registry, key, value, incarnation)
      select $1, $3, $4, incarnation from me
      on conflict (registry, key) do update
        set value = excluded.value, incarnation = excluded.incarnation
        where e.incarnation = excluded.incarnation or exists (
          select from holdfast_registry_session s where s.registry = e.registry
            and s.incarnation = e.incarnation and s.ends <= clock_timestamp())
      returning 1)
  select exists (select from me) as alive, exists (select from written) as written,
    case when exists (select from written) then ${notify} end`

/** $3 key. */
const deregisterStatement: string = `with gone as (delete from holdfast_registry_entry
    where registry = $1 and incarnation = $2::bigint and key = $3 returning 1)
  select ${notify} from gone`

const closeStatement: string = `with gone as (delete from holdfast_registry_session
    where registry = $1 and incarnation = $2::bigint returning 1)
  select ${notify} from gone`

/** $2 is a list of prefixes. `place` is the position of a row's prefix in that list, from 1. */
const entriesStatement: string = `select asked.place::int as place, listed.*
  from unnest($2::text[]) with ordinality as asked (prefix, place), lateral (
    select e.key, e.value, e.incarnation::text as incarnation
    from holdfast_registry_entry e join holdfast_registry_session s using (registry, incarnation)
    where e.registry = $1 and e.key >= asked.prefix and starts_with(e.key, asked.prefix) and s.ends > clock_timestamp()
    limit 10000) listed`
