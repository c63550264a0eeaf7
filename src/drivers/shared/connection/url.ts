/**
 * Connection URLs. They hold passwords, so no error quotes one, and a URL that could be split in two ways is refused: the
 * wrong split would put a part of the password into a host name, and from there into logs.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'

export interface UrlRules {
  /** The name for error messages, such as `postgres()`. */
  readonly driver: string
  readonly schemes: readonly string[]
  /** For errors: `postgres://user:password@host:5432/database`. */
  readonly example: string
  /** Hosts may be separated by commas. Default 1. */
  readonly hostsMax?: number
  /** A query parameter may name a Unix socket instead. Default `false`. */
  readonly isHostOptional?: boolean
  /** A name in the path may have an `@`. Default `false`. */
  readonly isAtInPath?: boolean
  /** Default: any path. */
  readonly path?: RegExp
  /** Default: any, because the client library reads them. */
  readonly parameters?: readonly string[]
}

export interface UrlHost {
  /** An IPv6 address is in brackets. */
  readonly host: string
  readonly port: number | undefined
}

export interface ConnectionUrl {
  /** In lower case, without the colon. */
  readonly scheme: string
  /** Decoded. */
  readonly user: string | undefined
  /** Decoded. */
  readonly password: string | undefined
  readonly hosts: readonly UrlHost[]
  /** Empty, or with its leading slash. Not decoded. */
  readonly path: string
  readonly query: URLSearchParams
  /** For client libraries: trimmed, with the user and the password fully percent-encoded. */
  readonly href: string
}

const lengthMax = 8_192
const encodingAdvice =
  'in a user name or password, write "/", "?" and "#" as %2F, %3F and %23, as encodeURIComponent does'

/** @throws {InvalidArgumentError} names what is wrong, and never shows the URL. */
export function parseConnectionUrl(input: string, rules: UrlRules): ConnectionUrl {
  const text = withOneScheme(input.trim())
  const refuse = (problem: string, advice = `expected ${rules.example}`): never => {
    throw new InvalidArgumentError(`the URL of ${rules.driver} ${problem}; ${advice}`)
  }
  if (text === '') refuse('is empty', `check its environment variable; expected ${rules.example}`)
  if (text.length > lengthMax) refuse(`is longer than ${lengthMax} characters`)
  if (/^["']/.test(text)) refuse('begins with a quotation mark', 'remove the quotes around it')
  if (/\p{Cc}/u.test(text) || !text.isWellFormed()) refuse('has a line break or control character')
  const parts = /^([a-z][a-z\d+.-]{0,30}):\/\/([^/?#]*)([^?#]*)(?:\?([^#]*))?(#.*)?$/is.exec(text)
  if (parts === null) return refuse('has no scheme')
  const [, name = '', authority = '', path = '', search, fragment] = parts
  const scheme = name.toLowerCase()
  if (!rules.schemes.includes(scheme)) refuse(`has the scheme "${scheme}"`)
  // In "user:pass/word@host" the password passes for a port, and the real host for a part of the path.
  const mayBeCutLogin = authority.includes(':') && !authority.includes('@')
  const isPathAmbiguous = path.includes('@') && (!rules.isAtInPath || mayBeCutLogin)
  // An "@" is valid in the value of a parameter. Anywhere else after the host, it marks the end of an unencoded password.
  const isAtInParameterName = /(^|&)[^=&]*@/.test(search ?? '')
  if (fragment !== undefined || isPathAmbiguous || isAtInParameterName) {
    refuse('has a "#", or an "@" after its host', encodingAdvice)
  }
  const at = authority.lastIndexOf('@')
  const [, rawUser, rawPassword] =
    /^([^:]*)(?::(.*))?$/s.exec(authority.slice(0, Math.max(0, at))) ?? []
  const user = percentDecode(rawUser)
  const password = percentDecode(rawPassword)
  const hostList = authority.slice(at + 1)
  const hosts = parseHosts(hostList, rules, refuse)
  if (rules.path?.test(path) === false) refuse('has an unexpected path')
  const query = new URLSearchParams(search)
  const { parameters } = rules
  if (parameters && [...query.keys()].some((key) => !parameters.includes(key))) {
    refuse('has an unknown query parameter', `expected ${parameters.join(', ') || 'none'}`)
  }
  const secret = password === undefined ? '' : `:${encodeURIComponent(password)}`
  const login = `${encodeURIComponent(user ?? '')}${secret}`
  const href = `${scheme}://${login && `${login}@`}${hostList}${path}${search ? `?${search}` : ''}`
  return { scheme, user, password, hosts, path, query, href }
}

/** Some clients repeat the scheme and the login for each host: `nats://a,nats://b`. */
function withOneScheme(text: string): string {
  const [prefix] = /^[a-z+]+:\/\/([^/,]*@)?/i.exec(text) ?? []
  return prefix === undefined
    ? text
    : text.replaceAll(`,${prefix}`, ',').replaceAll(`, ${prefix}`, ',')
}

function percentDecode(raw: string | undefined): string | undefined {
  try {
    return raw ? decodeURIComponent(raw) : undefined
  } catch {
    return raw // a "%" that starts no escape sequence shows that it was never encoded
  }
}

function parseHosts(
  list: string,
  { hostsMax = 1, isHostOptional = false }: UrlRules,
  refuse: (problem: string) => never,
): readonly UrlHost[] {
  if (list === '') return isHostOptional ? [] : refuse('has no host')
  const entries = list.split(',')
  if (entries.length > hostsMax) refuse(`has ${entries.length} hosts, and takes ${hostsMax}`)
  return entries.map((entry) => {
    const [, host, digits] = /^(\[[\da-f:.]+\]|[\p{L}\d_.%-]+)(?::(\d{1,5}))?$/iu.exec(entry) ?? []
    const port = digits === undefined ? undefined : Number(digits)
    if (host === undefined || port === 0 || (port ?? 0) > 65_535) {
      return refuse('has an invalid host or port')
    }
    return { host, port }
  })
}

/** `host:port` of each server. */
export function addressesOf({ hosts }: ConnectionUrl, portDefault: number): readonly string[] {
  return hosts.map(({ host, port = portDefault }) => `${host}:${port}`)
}

/**
 * The error for an argument that is neither a URL nor a client. It omits the value, because an options object can hold a
 * password too.
 */
export function noClientError(subject: string, input: unknown, expected: string): Error {
  const isAbsent = input === undefined || input === null
  const hint = isAbsent ? ' (is an environment variable not set?)' : ''
  return new InvalidArgumentError(`${subject} is ${kindOf(input)}; expected ${expected}${hint}`)
}

function kindOf(input: unknown): string {
  if (input === undefined || input === null) return String(input)
  if (Array.isArray(input)) return 'a list'
  return typeof input === 'object' ? 'an object' : `a ${typeof input}`
}
