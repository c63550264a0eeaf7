/**
 * Wraps the argument of `postgres()`: a URL, whose pool the driver owns, or the user's client, whose errors it only reports.
 */

import type { HoldPool } from '../../../core/options/pool-holds.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { guardClient } from '../../shared/connection/client-errors.ts'
import type { Outages } from '../../shared/connection/outages.ts'
import { noClientError } from '../../shared/connection/url.ts'
import type { PgPool, PostgresClient, PostgresJs } from '../client.ts'
import { createUrlPool, requireRecentPool } from './url-pool.ts'

export interface ClientSource {
  /** The client for features that need no node: transactions, two-phase commit branches and backups. */
  readonly client: PostgresClient
  /** Absent for the user's client. */
  readonly hold?: HoldPool
  /** Provides the client for one node, until `release` is called. */
  open(
    timers: Timers,
    outages: Outages,
  ): Promise<{ readonly client: PostgresClient; release(): Promise<void> }>
}

const task = 'the Postgres pool'

/** @throws {InvalidArgumentError} */
export function createClientSource(
  server: string | PostgresClient,
  name = 'client of postgres()',
): ClientSource {
  if (typeof server === 'string') return createUrlSource(server)
  // postgres.js is a function.
  const candidate = server as Partial<PgPool & PostgresJs> | null | undefined
  if (typeof (candidate?.unsafe ?? candidate?.connect) !== 'function') {
    const expected = 'a pool of pg, what postgres() of postgres.js gives, or a postgres:// URL'
    throw noClientError(name, server, expected)
  }
  requireRecentPool(server)
  const reportErrors = guardClient(server, 'acquire')
  return {
    client: server,
    async open(_, outages) {
      const stopErrorReports = reportErrors(outages(task))
      return { client: server, release: async () => stopErrorReports() }
    },
  }
}

function createUrlSource(url: string): ClientSource {
  const owned = createUrlPool('postgres()', url)
  return {
    client: owned,
    hold: owned.hold,
    async open(timers, outages) {
      const { pool, release } = await owned.retain(timers)
      const stopErrorReports = guardClient(pool, 'acquire')(outages(task))
      return {
        client: pool,
        release() {
          stopErrorReports()
          return release()
        },
      }
    },
  }
}
