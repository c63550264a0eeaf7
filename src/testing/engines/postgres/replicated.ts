/**
 * A Postgres primary with a streaming standby. Nothing fails over by itself: `failOver` does what an operator does.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { EngineServer } from '../engine-server.ts'
import { freePorts } from '../ports.ts'
import { until } from '../until.ts'
import { postgresData } from './postgres-data.ts'
import { postgresQuery } from './postgres-query.ts'
import { type PostgresServerOptions, startPostgres } from './postgres-server.ts'

export interface PostgresReplicatedOptions extends PostgresServerOptions {
  /**
   * Commits wait for the standby, so that none is lost in a failover; while the standby is down they hang. Default:
   * `false`.
   */
  readonly synchronous?: boolean
}

export interface PostgresReplicated extends AsyncDisposable {
  readonly primary: EngineServer
  readonly standby: EngineServer
  /**
   * Kills the primary and promotes the standby, once. Returns when it takes writes. A restarted old primary takes writes
   * too, on a history of its own: a split brain that Postgres does not heal.
   */
  failOver(): Promise<EngineServer>
  /** Stops all of its servers. */
  stop(): Promise<void>
}

const WITHIN_MS = 60_000

/** Starts a Postgres primary and a streaming standby. Only `failOver` promotes the standby. */
export async function postgresReplicated(
  options: PostgresReplicatedOptions = {},
): Promise<PostgresReplicated> {
  const [primaryPort = 0, standbyPort = 0] = await freePorts(2)
  // Both begin as copies of one template: a base backup without the server's help.
  const [primaryData, standbyData] = await Promise.all([postgresData(), postgresData()])
  writeFileSync(join(standbyData, 'standby.signal'), '')
  const source = `host=127.0.0.1 port=${primaryPort} user=postgres application_name=standby`
  const settings = {
    ...options.settings,
    ...(options.synchronous === true && { synchronous_standby_names: 'standby' }),
  }
  const primary = await startPostgres(primaryPort, primaryData, settings)
  const standby = await startPostgres(standbyPort, standbyData, {
    ...options.settings,
    primary_conninfo: source,
  })
  const state = options.synchronous === true ? 'sync' : 'async'
  await until('the standby follows', WITHIN_MS, async () => {
    const sql = `SELECT 1 FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = '${state}'`
    return (await postgresQuery(primaryPort, sql)).length === 1
  })

  const stop = async () => {
    await Promise.all([primary.stop(), standby.stop()])
  }
  return {
    primary,
    standby,
    async failOver() {
      await primary.kill()
      await postgresQuery(standbyPort, 'SELECT pg_promote(true, 60)', WITHIN_MS)
      await until('the standby takes writes', WITHIN_MS, async () => {
        const [row] = await postgresQuery(standbyPort, 'SELECT pg_is_in_recovery()')
        return row?.[0] === 'f'
      })
      return standby
    },
    stop,
    [Symbol.asyncDispose]: stop,
  }
}
