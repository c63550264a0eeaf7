/**
 * Parses the servers and credentials of a driver from one string: a URL with one or more hosts, or `host:port,host:port` as in
 * an environment variable.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireOptions } from '../../../core/options/arguments.ts'
import type { Credentials } from '../credentials.ts'
import { addressesOf, type ConnectionUrl, parseConnectionUrl, type UrlRules } from './url.ts'

export interface ParsedServers<Login> {
  readonly url: ConnectionUrl
  /** `host:port` */
  readonly addresses: readonly string[]
  readonly credentials: Login
}

/** The first of the schemes is the default. @throws {InvalidArgumentError} */
export function parseServers<Login extends Credentials>(
  input: string,
  credentials: Login,
  rules: UrlRules & { readonly portDefault: number },
): ParsedServers<Login> {
  requireOptions(`credentials of ${rules.driver}`, credentials)
  const text = input.trim()
  const isList = /^[^/@"']+$/.test(text)
  const url = parseConnectionUrl(
    isList ? `${rules.schemes[0]}://${text.replaceAll(/\s*,\s*/g, ',')}` : text,
    {
      hostsMax: 100,
      path: /^\/?$/,
      parameters: [],
      ...rules,
    },
  )
  const { user, password } = url
  const addresses = addressesOf(url, rules.portDefault)
  if (user === undefined && password === undefined) return { url, addresses, credentials }
  if (
    credentials.user !== undefined ||
    (password !== undefined && credentials.password !== undefined)
  ) {
    throw new InvalidArgumentError(
      `${rules.driver} has a login in its URL and in its credentials; expected it in one of them`,
    )
  }
  const login = { ...(user && { user }), ...(password && { password }) }
  return { url, addresses, credentials: { ...credentials, ...login } }
}
