/**
 * Servers and credentials of drivers that open their own connections: `etcd(servers, { tls, user, password })`.
 */

import { InvalidArgumentError } from '../../core/errors/errors.ts'
import {
  requireList,
  requireOptions,
  requireText,
  shownValue,
} from '../../core/options/arguments.ts'
import type { MisuseContext } from '../../core/options/misuse.ts'
import { checkOptionNames, type OptionNames, optionNames } from '../../core/options/option-names.ts'
import { type ClientTls, requireTls, type Tls } from '../../core/runtime/tls/credentials.ts'
import { noClientError } from './connection/url.ts'

export type { ClientTls, Tls } from '../../core/runtime/tls/credentials.ts'

export interface Credentials {
  /**
   * `true`, or certificates in PEM. Without `ca`, Node's default authorities are trusted. A function is called for each
   * new connection, so certificates can be rotated.
   */
  readonly tls?: ClientTls
  /** The user name, 1 to 200 characters. Give it together with `password`. */
  readonly user?: string
  /** The password, 1 to 1,000 characters. */
  readonly password?: string
}

const tlsNames = optionNames<Tls>({ ca: true, cert: true, key: true })
export const credentialAliases = { ssl: 'tls', username: 'user', auth: 'user' } as const
const credentialNames = optionNames<Credentials>(
  { tls: true, user: true, password: true },
  credentialAliases,
)

/**
 * Also checks the names in `tls`, whose unknown fields are dropped.
 * @throws {InvalidArgumentError} a name is unknown.
 */
export function checkCredentialNames(
  context: MisuseContext,
  subject: string,
  credentials: { readonly tls?: unknown } | undefined,
  names: OptionNames = credentialNames,
): void {
  checkOptionNames(context, subject, credentials, names)
  checkOptionNames(context, `tls of ${subject}`, credentials?.tls as object | undefined, tlsNames)
}

const isPassword = (value: unknown): boolean =>
  typeof value === 'string' && value.trim() !== '' && value.length <= 1_000 && value.isWellFormed()

/** Formats a server address for an error message, without its credentials. */
export const formatServer = (server: string): string => shownValue(server.replace(/^.*@/s, '…@'))

/** @throws {InvalidArgumentError} */
export function requireServers(driver: string, servers: readonly string[]): void {
  if (servers === undefined)
    throw noClientError(`servers of ${driver}()`, servers, 'a list of 1 to 100, or a URL')
  requireList(`servers of ${driver}()`, servers, 100)
  for (const server of servers) requireText(`a server of ${driver}()`, server, 1_000)
}

/** @throws {InvalidArgumentError} */
export function requireCredentials(driver: string, credentials: Credentials | undefined): void {
  requireOptions(`credentials of ${driver}()`, credentials)
  const { tls, user, password } = credentials ?? {}
  if (tls !== undefined) requireTls(`tls of ${driver}()`, tls, 'server')
  if (user !== undefined) requireText(`user of ${driver}()`, user, 200)
  // Not `requireText`, which shows the value: a configuration file can turn a password into a number.
  if (password !== undefined && !isPassword(password)) {
    throw new InvalidArgumentError(
      `password of ${driver}() is not usable; expected a string of 1 to 1000 characters, not only white space`,
    )
  }
  if ((user === undefined) === (password === undefined)) return
  throw new InvalidArgumentError(`${driver}() has a user or a password; expected both or none`)
}
