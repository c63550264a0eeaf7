/**
 * Postgres as production runs it: behind a pooler, without privileges, with a busy pool, behind an address that moves
 * to another server, and in its newest version.
 */
import { cutter } from '../cutter.ts'
import type { EngineServer } from '../engine-server.ts'
import { freePort } from '../ports.ts'
import { until } from '../until.ts'
import { pgbouncer } from './pgbouncer.ts'
import { postgresData } from './postgres-data.ts'
import { postgresQuery } from './postgres-query.ts'
import { type PostgresServerOptions, startPostgres } from './postgres-server.ts'
import { postgresReplicated } from './replicated.ts'

export interface PostgresProfile extends AsyncDisposable {
  /** What the service connects to. */
  readonly url: string
  /** The same database as its owner, without a pooler: for migrations and assertions. */
  readonly ownerUrl: string
  /** The role in `url`. */
  readonly role: string
  /** The primary at the start. */
  readonly server: EngineServer
  /** Stops all of its servers. */
  stop(): Promise<void>
}

/** A `pg.Pool` or a postgres.js client. */
export type OccupiedPool = { readonly options: { readonly max?: number | undefined } } & (
  | { query(text: string): PromiseLike<unknown> }
  | { unsafe(text: string): PromiseLike<unknown> }
)

export interface PostgresProfiles {
  /** PgBouncer in transaction mode, which gives each transaction another session. */
  readonly pooled: PostgresProfile
  /**
   * A role that may not create anything or use the monitoring functions. Prepare its tables with
   * `migrate(postgres(ownerUrl), { grant: role })`.
   */
  readonly 'least-privilege': PostgresProfile
  readonly 'busy-pool': PostgresProfile & {
    /** Blocks every connection of the pool with a query. Returns a function that cancels those queries. */
    occupy(pool: OccupiedPool): Promise<() => Promise<void>>
  }
  /** A primary and an asynchronous standby behind one address. */
  readonly failover: PostgresProfile & {
    /** Stops replication, so that `failOver` loses what is committed from now on. */
    stopReplication(): Promise<void>
    /** Kills the primary, promotes the standby and moves the address. Call it once. */
    failOver(): Promise<void>
  }
  /** Postgres 18. `engineAvailable('postgres18')` says whether it is installed, and how to install it. */
  readonly newest: PostgresProfile
}

const withinMs = 60_000

/**
 * Starts Postgres in one of the set-ups that production has.
 * @example
 * import { postgresProfile } from 'holdfast/testing/engines'
 *
 * await using pooled = await postgresProfile('pooled')
 * const node = holdfast({ namespace: 'shop', otherwise: postgres(pooled.url) })
 */
export async function postgresProfile<Name extends keyof PostgresProfiles>(
  name: Name,
  options: PostgresServerOptions = {},
): Promise<PostgresProfiles[Name]> {
  if (!Object.hasOwn(profiles, name)) {
    throw new Error(`no profile is called "${name}"; known: ${Object.keys(profiles).join(', ')}`)
  }
  return profiles[name](options)
}

function toProfile(server: EngineServer, stop: () => Promise<void> = server.stop): PostgresProfile {
  const { url } = server
  return { url, ownerUrl: url, role: 'postgres', server, stop, [Symbol.asyncDispose]: stop }
}

const start = async ({ settings }: PostgresServerOptions, engine?: 'postgres18') =>
  startPostgres(await freePort(), await postgresData(engine), settings, engine)

const restrictions = `create role app login;
  revoke create on schema public from public;
  revoke create, temporary on database postgres from public;
  revoke select on pg_stat_wal_receiver, pg_stat_replication from public;
  revoke execute on function pg_control_system(), pg_current_wal_lsn() from public`

const profiles: {
  readonly [Name in keyof PostgresProfiles]: (
    options: PostgresServerOptions,
  ) => Promise<PostgresProfiles[Name]>
} = {
  async pooled(options) {
    const server = await start(options)
    const pooler = await pgbouncer(server, { poolSize: 8 }).catch(async (error: unknown) => {
      await server.stop()
      throw error
    })
    return { ...toProfile(server, () => pooler.stop().then(server.stop)), url: pooler.url }
  },
  async 'least-privilege'(options) {
    const server = await start(options)
    await postgresQuery(server.port, restrictions, withinMs)
    return { ...toProfile(server), url: server.url.replace('postgres@', 'app@'), role: 'app' }
  },
  async 'busy-pool'(options) {
    const server = await start(options)
    return { ...toProfile(server), occupy: (pool) => occupy(server, pool) }
  },
  async failover(options) {
    const pair = await postgresReplicated(options)
    const proxy = await cutter(pair.primary.url)
    const query = (server: EngineServer, sql: string) => postgresQuery(server.port, sql, withinMs)
    let isStopped = false
    async function stopReplication(): Promise<void> {
      if (isStopped) return
      isStopped = true
      const [[end] = []] = await query(pair.primary, 'select pg_current_wal_flush_lsn()')
      await until('the standby has caught up', withinMs, async () => {
        const sql = `select 1 where pg_last_wal_replay_lsn() >= '${end}'`
        return (await query(pair.standby, sql)).length === 1
      })
      await pair.standby.pause()
      // What is sent meanwhile would wait in the socket, so the sender ends too.
      await query(pair.primary, 'select pg_terminate_backend(pid) from pg_stat_replication')
    }
    return {
      ...toProfile(pair.primary, () => proxy.close().then(pair.stop)),
      url: proxy.url,
      ownerUrl: proxy.url,
      stopReplication,
      async failOver() {
        await stopReplication()
        await pair.primary.kill()
        pair.standby.resume()
        proxy.moveTo((await pair.failOver()).url)
      },
    }
  },
  newest: async (options) => toProfile(await start(options, 'postgres18')),
}

let occupations = 0

async function occupy(server: EngineServer, pool: OccupiedPool): Promise<() => Promise<void>> {
  occupations += 1
  const text = `select pg_sleep(86400), ${occupations}`
  const { max = 10 } = pool.options
  const running = `from pg_stat_activity where state = 'active' and query = '${text}'`
  const query = (sql: string) => postgresQuery(server.port, sql, withinMs)
  const queries = Promise.allSettled(
    Array.from({ length: max }, () => ('unsafe' in pool ? pool.unsafe(text) : pool.query(text))),
  )
  await until(
    'every connection of the pool is busy',
    withinMs,
    async () => (await query(`select 1 ${running}`)).length === max,
  )
  return async () => {
    await query(`select pg_cancel_backend(pid) ${running}`)
    await queries
  }
}
