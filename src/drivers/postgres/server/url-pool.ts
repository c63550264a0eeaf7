/**
 * The pool behind `postgres(url)`. It stands in for a pool of pg, and loads that package at its first use. The URL stays
 * in a closure, so that printing the driver shows no password.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { guardClient } from '../../shared/connection/client-errors.ts'
import { missingPackageError, unwrapExports } from '../../shared/connection/client-package.ts'
import { type OwnedPool, ownedPool } from '../../shared/connection/owned-pool.ts'
import { type ConnectionUrl, parseConnectionUrl } from '../../shared/connection/url.ts'
import { tooOldError } from '../../shared/connection/versions.ts'
import type { PgPool } from '../client.ts'
import {
  type Candidate,
  createPrimaryClient,
  type PgClientClass,
} from '../connection/primary-client.ts'

interface ClosablePool extends PgPool {
  readonly waitingCount: number
  end(): Promise<void>
  on(event: 'acquire' | 'remove', listener: () => void): unknown
}
interface Pg {
  readonly Pool: new (options: object) => ClosablePool
  readonly Client: PgClientClass
}

export interface UrlPool extends PgPool, OwnedPool<ClosablePool> {
  readonly options: { readonly max: number }
}

const connectionsMax = 10
/** By default pg waits forever, both for a server and for a free connection. */
const connectWithinMs = 10_000

/** @throws {InvalidArgumentError} */
export function createUrlPool(driver: string, url: string): UrlPool {
  const parsed = parseConnectionUrl(url, {
    driver,
    schemes: ['postgres', 'postgresql'],
    example: 'postgres://host:5432/database',
    isHostOptional: true,
    hostsMax: 9,
  })
  const servers = parsed.hosts.length > 1 ? parseCandidates(driver, parsed) : undefined
  const { pool, hold, retain } = ownedPool<ClosablePool>(async () => {
    const { Pool, Client } = await loadPg(driver)
    const newPool = new Pool({
      connectionString: servers?.[0]?.href ?? parsed.href,
      ...(servers && { Client: createPrimaryClient(Client, servers) }),
      max: connectionsMax,
      connectionTimeoutMillis: connectWithinMs,
      allowExitOnIdle: true,
    })
    requireRecentPool(newPool)
    guardClient(newPool, 'acquire')
    return withGracefulEnd(newPool)
  })
  return {
    options: { max: connectionsMax },
    query: async (statement) => (await pool()).query(statement),
    connect: async () => (await pool()).connect(),
    pool,
    hold,
    retain,
  }
}

function parseCandidates(
  driver: string,
  { href, hosts, query }: ConnectionUrl,
): readonly Candidate[] {
  if (!/^(primary|read-write)$/.test(query.get('target_session_attrs') ?? 'primary')) {
    throw new InvalidArgumentError(
      `the URL of ${driver} has several hosts, and Holdfast connects to the primary among them; expected target_session_attrs=primary, read-write or none. Give each replica a URL of its own`,
    )
  }
  return hosts.map(({ host, port = 5432 }) => ({
    host: host.replace(/^\[(.*)\]$/, '$1'),
    port,
    href: href.replace(/^([^/]*\/\/(?:[^/@]*@)?)[^/?]*/, `$1${host}:${port}`),
  }))
}

/** Delays `end()` until no caller is waiting, because a pg pool that is ending never settles a queued `connect()`. */
function withGracefulEnd(pool: ClosablePool): ClosablePool {
  const end = pool.end.bind(pool)
  pool.end = async () => {
    await new Promise<void>((resolve) => {
      const check = (): void => {
        if (pool.waitingCount === 0) resolve()
      }
      pool.on('acquire', check)
      pool.on('remove', check)
      check()
    })
    // A caller may have joined the queue in the meantime.
    return pool.waitingCount === 0 ? end() : pool.end()
  }
  return pool
}

/** Returns the pg pool behind a `UrlPool`, or any other pool unchanged. */
export async function unwrapPool(pool: PgPool): Promise<PgPool> {
  return 'retain' in pool ? (pool as UrlPool).pool() : pool
}

/** pg 7 never finishes connecting on Node 14 or newer. Only its pool has no default for `maxUses`. */
export function requireRecentPool(pool: object): void {
  const { Client, options } = pool as { readonly Client?: unknown; readonly options?: object }
  if (Client === undefined || options === undefined || 'maxUses' in options) return
  throw tooOldError({
    subject: 'the package "pg"',
    found: 'is version 7 or older',
    versionMin: '8.0.3',
  })
}

async function loadPg(driver: string): Promise<Pg> {
  try {
    return unwrapExports<Pg>(await import('pg' as string), 'Pool')
  } catch (cause) {
    throw missingPackageError(driver, 'pg', cause)
  }
}
