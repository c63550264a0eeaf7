/**
 * The pool behind `mariadb(url)` and `mysql(url)`. It stands in for a pool of mysql2, and loads that package at its first use. Idle
 * connections do not keep the process alive.
 */

import { unref } from '../../../core/runtime/lifecycle/process-hold.ts'
import { missingPackageError, unwrapExports } from '../../shared/connection/client-package.ts'
import { type OwnedPool, ownedPool } from '../../shared/connection/owned-pool.ts'
import { parseConnectionUrl } from '../../shared/connection/url.ts'
import type { CoreConnection, Mysql2Pool } from './mysql2.ts'

interface ClosablePool extends Mysql2Pool {
  on(event: string, listener: (connection: CoreConnection) => void): void
  end(): Promise<void>
}
interface Mysql2 {
  createPool(url: string): ClosablePool
}

export interface UrlPool extends Mysql2Pool {
  readonly unwrap: () => Promise<Mysql2Pool>
  readonly hold: OwnedPool<Mysql2Pool>['hold']
  readonly retain: OwnedPool<Mysql2Pool>['retain']
}

/** @throws {InvalidArgumentError} */
export function createUrlPool(url: string, driver: string): UrlPool {
  const { href } = parseConnectionUrl(url, {
    driver,
    schemes: ['mysql', 'mariadb'],
    example: 'mysql://host:3306/database',
    path: /^\/[^/]+$/,
  })
  const { pool, hold, retain } = ownedPool(async () => {
    const newPool = (await loadMysql2(driver)).createPool(href)
    // The pool drops a broken connection, and the statement on it fails.
    newPool.on('connection', (connection) => connection.on('error', () => {}))
    newPool.on('acquire', ({ stream }) => stream?.ref?.())
    newPool.on('release', ({ stream }) => unref(stream))
    return Object.assign(newPool, { destroySockets: trackSockets(newPool) })
  })
  return {
    query: async (text, values) => (await pool()).query(text, values),
    getConnection: async () => (await pool()).getConnection(),
    unwrap: pool,
    hold,
    retain,
  }
}

interface Socket {
  once(event: 'close', listener: () => void): void
  destroy(): void
}

/** mysql2 only half-closes a socket, and a silent server never closes its side. @returns a function that destroys them. */
function trackSockets(pool: ClosablePool): () => void {
  const sockets = new Set<Socket>()
  pool.on('connection', ({ stream }) => {
    const socket = stream as Socket
    sockets.add(socket)
    socket.once('close', () => sockets.delete(socket))
  })
  return () => {
    for (const socket of sockets) socket.destroy()
  }
}

async function loadMysql2(driver: string): Promise<Mysql2> {
  try {
    return unwrapExports<Mysql2>(await import('mysql2/promise' as string), 'createPool')
  } catch (cause) {
    throw missingPackageError(driver, 'mysql2', cause)
  }
}
