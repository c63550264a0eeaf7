/**
 * Servers and credentials of drivers that open their own connections: `etcd(servers, { tls, user, password })`.
 */
import { InvalidArgumentError } from '../../errors.ts'
import { requireList, requireOptions, requireText } from '../../ports/arguments.ts'
import { type Reloadable, requireTls, type Tls } from '../../runtime/tls/credentials.ts'

export type { Tls } from '../../runtime/tls/credentials.ts'

export interface Credentials {
  /** Given as a function it is called anew for each connection, so that certificates can change. */
  readonly tls?: Reloadable<Tls>
  readonly user?: string
  readonly password?: string
}

/** @throws {InvalidArgumentError} */
export function requireServers(driver: string, servers: readonly string[]): void {
  requireList(`servers of ${driver}()`, servers, 100)
  for (const server of servers) requireText(`a server of ${driver}()`, server, 1_000)
}

/** @throws {InvalidArgumentError} */
export function requireCredentials(driver: string, credentials: Credentials | undefined): void {
  requireOptions(`credentials of ${driver}()`, credentials)
  const { tls, user, password } = credentials ?? {}
  if (tls !== undefined) requireTls(`tls of ${driver}()`, tls, 'server')
  if (user !== undefined) requireText(`user of ${driver}()`, user, 200)
  if (password !== undefined) requireText(`password of ${driver}()`, password, 1_000)
  if ((user === undefined) === (password === undefined)) return
  throw new InvalidArgumentError(`${driver}() has a user or a password; expected both or none`)
}
