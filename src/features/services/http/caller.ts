/**
 * What tells the callers of an HTTP route apart when no login names them, for the scope of idempotency keys. Nothing here
 * is verified. A scope must also be the same for every retry, because a retry in another scope runs again.
 */
import { networkOf } from './client-address.ts'

export interface Caller {
  /** Separates its keys from those of others. `undefined` if the key does that by itself. */
  readonly scope: string | undefined
  /** Its API key, or the subject of its JWT cookie. Unlike a session or a token, these stay with one user. */
  readonly user: string | undefined
  /** Its API key and cookies. A stored response is only for requests that have the same. */
  readonly proof: string | undefined
}

type Cookie = readonly [name: string, value: string]

const loginCookie = /sess|sid(?![a-z])|auth(?!or)|token|jwt|login|identity/i
/** Cookies of CSRF protection, analytics, load balancers and our own sticky sessions. They change between retries. */
const volatileCookie =
  /[cx]srf|^(?:_(?:ga|gid|gat|gcl|fb[pc]|hj|uet|cl[cs]k|pk_|dd_|cf|_cf|_utm|_hs|_stripe)|ajs_|amp_|mp_|ph_|cf_|intercom-|aws-?(?:[ae]lb|waf)|holdfast-[\da-f]{8}$)/i
/** Versions 4 and 7. Others can be derived from data that two callers have in common. */
export const randomUuid: RegExp =
  /[\da-f]{8}-[\da-f]{4}-[47][\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}/i

/**
 * The scope is the first that exists of: the `Authorization` and `X-API-Key` headers, login cookies, a key that is a random
 * UUID, other cookies, and the client's network.
 * @param header takes a name in lower case.
 */
export function identifyCaller(
  header: (name: string) => string | undefined,
  key: string,
  address: string,
): Caller {
  const authorization = header('authorization') || undefined
  const apiKey = header('x-api-key') || undefined
  const stable = parseStableCookies(header('cookie'))
  const logins = stable.filter(([name]) => loginCookie.test(name))
  const hasHeader = authorization !== undefined || apiKey !== undefined
  const cookies = logins.length > 0 || hasHeader ? logins : stable
  const proof = apiKey || cookies.length > 0 ? JSON.stringify([apiKey, cookies]) : undefined

  function scope(): unknown {
    if (hasHeader) return { user: claimedUser(authorization ?? '') ?? authorization, apiKey }
    if (logins.length > 0) return logins.map(([name, value]) => [name, subjectOf(value) ?? value])
    if (randomUuid.test(key)) return undefined
    return cookies.length > 0 ? cookies : networkOf(address)
  }
  const subjects = logins.flatMap(([, value]) => subjectOf(value) ?? [])
  const user = apiKey === undefined ? subjects[0] : JSON.stringify({ apiKey })
  return { scope: JSON.stringify(scope()), user, proof }
}

/** The cookies that may say who calls, for a caller that no login cookie names. */
export function otherCookies(header: string | undefined): readonly Cookie[] {
  const stable = parseStableCookies(header)
  return stable.some(([name]) => loginCookie.test(name)) ? [] : stable
}

/** The user that an `Authorization` header names: the user name of `Basic`, or the issuer and subject of a JWT. */
export function claimedUser(authorization: string): string | undefined {
  const basic = /^basic +([\w+/=-]+)$/i.exec(authorization)?.[1]
  if (basic === undefined) return subjectOf(authorization.replace(/^\w+ +/, ''))
  try {
    return atob(basic).split(':')[0] || undefined
  } catch {
    return undefined // not base64, so it counts as an opaque token
  }
}

function subjectOf(token: string): string | undefined {
  const claims = /^[\w-]+\.([\w-]+)\.[\w-]*$/.exec(token)?.[1]
  if (claims === undefined) return undefined
  try {
    const { iss, sub } = JSON.parse(atob(claims.replaceAll('-', '+').replaceAll('_', '/')))
    return typeof sub === 'string' ? JSON.stringify([iss, sub]) : undefined
  } catch {
    return undefined // an opaque token that has two dots
  }
}

/** Sorted, because browsers reorder a cookie that is set again. */
function parseStableCookies(header = ''): Cookie[] {
  const pairs = header.split(';').map((pair) => pair.trim())
  return pairs.sort().flatMap((pair): Cookie[] => {
    const [name = '', ...value] = pair.split('=')
    return pair === '' || volatileCookie.test(name) ? [] : [[name, value.join('=')]]
  })
}
