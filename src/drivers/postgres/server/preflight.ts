/**
 * Preflight check: whether this server, and the way to it, can keep what the stores promise. What cannot work is refused
 * here by name, before a lock is lost or a message waits for nobody.
 */
import { ConfigurationError, type HoldfastError, UnavailableError } from '../../../errors.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { settledWithin } from '../../../runtime/sleep.ts'
import type { PostgresConnection } from '../client.ts'

/** Of the oldest server that the statements run on, as Postgres counts. */
const versionMin = 130_000

interface ServerFacts {
  readonly version: number
  readonly isolation: string
  readonly read_only: string
  readonly is_replica: boolean
  readonly has_primary: boolean
}

const factsQuery = `select current_setting('server_version_num')::int as version,
  current_setting('default_transaction_isolation') as isolation,
  current_setting('default_transaction_read_only') as read_only,
  pg_is_in_recovery() as is_replica,
  exists (select from pg_stat_wal_receiver) as has_primary`

/** What is wrong with the server, and what to do. */
export function serverFault(facts: ServerFacts): HoldfastError | undefined {
  const { version, isolation, read_only, is_replica, has_primary } = facts
  const wrong = (message: string) => new ConfigurationError(message, { details: { ...facts } })
  if (version < versionMin) {
    const [own, needed] = [version, versionMin].map((number) => Math.floor(number / 10_000))
    return wrong(`this Postgres is version ${own}; expected ${needed} or newer: upgrade the server`)
  }
  if (is_replica && has_primary) {
    return wrong(
      'this Postgres is a replica, which takes no writes: give postgres() a pool that connects to the primary',
    )
  }
  // In a failover the same address may lead to a primary in a moment.
  if (is_replica) {
    return new UnavailableError(
      'this Postgres is a replica whose primary is gone; it takes no writes yet',
    )
  }
  if (read_only === 'on') {
    return wrong(
      'the transactions of this pool are read-only: set `default_transaction_read_only = off` for its user or database',
    )
  }
  if (isolation !== 'read committed') {
    return wrong(
      `the pool's transactions are "${isolation}", where most contended statements fail; give the driver a ` +
        "pool with `options: '-c default_transaction_isolation=read\\\\ committed'`",
    )
  }
  return undefined
}

/** @throws {ConfigurationError} names the setting and what to do. @throws {UnavailableError} */
export async function checkServer(connection: PostgresConnection): Promise<void> {
  const [facts] = await connection.plain<ServerFacts>(factsQuery)
  const fault = facts && serverFault(facts)
  if (fault) throw fault
}

/**
 * Do notifications arrive? Behind a pooler that gives each transaction another session they do not, without any error,
 * and neither do session locks or prepared statements work.
 * @throws {ConfigurationError}
 */
export async function checkNotifications(
  connection: PostgresConnection,
  { random, timers }: Pick<Runtime, 'random' | 'timers'>,
  withinMs = 5_000,
): Promise<void> {
  const channel = `holdfast_check_${random.id('postgres-check')}`
  let isHeard = false
  let end = (): void => {}
  const heard = new Promise<void>((resolve, reject) => {
    const message = (): void => {
      isHeard = true
      resolve()
    }
    const ask = async (): Promise<void> => {
      end = await connection.listen(channel, { message })
      await connection.plain(`notify "${channel}"`)
    }
    ask().catch(reject)
  })
  await settledWithin(timers, withinMs, heard)
  end()
  if (isHeard) return
  throw new ConfigurationError(
    `a notification of Postgres did not arrive within ${withinMs} ms: the connection probably goes through a pooler ` +
      "in transaction mode, such as PgBouncer's `pool_mode = transaction`. Give postgres() a pool that connects directly, or " +
      'set `pool_mode = session`; only `holdfast({ database: postgres(pool) })` works in transaction mode',
  )
}
