/**
 * `Registry` on MySQL and MariaDB. Each call is one round trip. The server has no notifications, so watches poll.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { DriverContext } from '../../../core/ports/driver.ts'
import type { Registry, RegistryCapabilities } from '../../../core/ports/registry.ts'
import { ensureSchema } from '../../../core/runtime/migrations/sql-target.ts'
import { topicSubscribers } from '../../../core/runtime/notifier.ts'
import { scopeOf } from '../../shared/names.ts'
import { createRegistry, type RegistryEngine } from '../../shared/registry-store.ts'
import type { MysqlConnection, MysqlValue } from '../client.ts'
import type { Poll } from '../polls.ts'
import { mysqlSchemas } from '../schema.ts'
import { nowUs, varchar } from '../sql.ts'

const pollEveryMs = 500

const capabilities: RegistryCapabilities = {
  ttlMinMs: 100,
  noticeMs: pollEveryMs + 1_000,
  consistency: 'CP',
  notes: 'Watches poll twice a second for the changes of other processes.',
}

const entriesMax = 10_000
/** Arguments: the registry, the prefix, and the upper bound of the keys with that prefix. */
const entriesStatement = `select e.name, e.value, cast(e.incarnation as char) as incarnation
  from holdfast_registry_entry e force index (primary)
  straight_join holdfast_registry_session s on s.registry = e.registry and s.incarnation = e.incarnation
  where e.registry = ? and e.name >= ? and e.name < ? and s.ends > ${nowUs} limit ${entriesMax}`
/** The same for a watch. With `=` for the registry, the server would read all its entries for each prefix. */
const entriesPoll: Poll = {
  columns: `registry ${varchar(110)} path '$[1]', prefix ${varchar(512)} path '$[2]', bound ${varchar(513)} path '$[3]'`,
  answer: 'json_array(e.name, e.value, cast(e.incarnation as char))',
  joins: `straight_join holdfast_registry_entry e force index (primary)
      on e.registry >= k.registry and e.registry <= k.registry and e.name >= k.prefix and e.name < k.bound
    straight_join holdfast_registry_session s on s.registry = e.registry and s.incarnation = e.incarnation
    where s.ends > ${nowUs}`,
}

interface EntryRow {
  readonly name: string
  readonly value: string
  readonly incarnation: string
}

export function mysqlRegistry(
  connection: MysqlConnection,
  database: DatabaseStore,
  context: DriverContext,
): Registry {
  const registry = scopeOf(context.namespace, '')
  const watchers = topicSubscribers()
  const prepare = connection.prepareLater((server) =>
    ensureSchema(context, database, mysqlSchemas[server].registry),
  )
  const ensureTables = (): Promise<void> =>
    prepare().catch((cause: unknown) => {
      if (outcomeOf(cause) !== 'unknown') throw cause
      const message = `the tables of the registry could not be created: ${errorMessage(cause)}`
      throw new UnavailableError(message, { cause })
    })

  /** The watches of this process see the change at once. */
  async function change(procedure: string, ...values: MysqlValue[]): Promise<string> {
    const result = resultOf(await connection.call(procedure, [registry, ...values]))
    watchers.notify(registry)
    return result
  }

  const engine: RegistryEngine = {
    async open(ttlMs, owner) {
      return BigInt(await change('holdfast_registry_open', owner, ttlMs))
    },
    async keepAlive(session, ttlMs) {
      const values = [registry, session, ttlMs]
      return resultOf(await connection.urgent.call('holdfast_registry_renew', values)) === 'alive'
    },
    async register(session, key, value) {
      const result = await change('holdfast_registry_register', session, key, value)
      return result as 'registered' | 'taken' | 'over'
    },
    async deregister(session, key) {
      return (await change('holdfast_registry_deregister', session, key)) === 'removed'
    },
    async close(session) {
      await change('holdfast_registry_close', session)
    },
    async list(prefix) {
      await ensureTables()
      const values = [registry, prefix, `${prefix}\u{10ffff}`]
      const rows = await connection.query<EntryRow>(entriesStatement, values)
      return rows.map(({ name, value, incarnation }) => ({
        key: name,
        value,
        incarnation: BigInt(incarnation),
      }))
    },
    async poll(prefix) {
      await ensureTables()
      const answers = await connection.poll(entriesPoll, registry, prefix, `${prefix}\u{10ffff}`)
      return answers.slice(0, entriesMax).map((answer) => {
        const [key, value, incarnation] = JSON.parse(String(answer)) as [string, string, string]
        return { key, value, incarnation: BigInt(incarnation) }
      })
    },
    subscribe: (onChange) => watchers.add(registry, onChange),
  }
  const store = createRegistry(
    context.runtime,
    engine,
    capabilities,
    pollEveryMs,
    connection.outages,
  )
  return {
    ...store,
    async openSession(options) {
      // Creating the tables must not count against the first session's TTL.
      await ensureTables()
      return store.openSession(options)
    },
  }
}

const resultOf = ([rows = []]: readonly (readonly unknown[])[]): string =>
  (rows[0] as { readonly result: string } | undefined)?.result ?? ''
