/**
 * The arguments of `memcached()`: servers as a list or a URL, and credentials.
 */
import { InvalidArgumentError } from '../../errors.ts'
import { parseServers } from '../shared/connection/servers.ts'
import { noClientError } from '../shared/connection/url.ts'
import {
  type Credentials,
  formatServer,
  requireCredentials,
  requireServers,
} from '../shared/credentials.ts'

export interface MemcachedPlace {
  /** `host:port` */
  readonly addresses: readonly string[]
  readonly credentials: Credentials
}

const example = 'host:port, such as "cache-1:11211", or memcached://cache-1:11211,cache-2:11211'

/** @throws {InvalidArgumentError} */
export function placeOf(
  given: string | readonly string[],
  credentials: Credentials,
): MemcachedPlace {
  const place = isUrl(given)
    ? fromUrl(given, credentials)
    : { addresses: listOf(given), credentials }
  requireCredentials('memcached', place.credentials)
  if (/\s/.test(place.credentials.user ?? '')) {
    throw new InvalidArgumentError('user of memcached() has white space; expected none')
  }
  return place
}

const isUrl = (given: unknown): given is string =>
  typeof given === 'string' && given.includes('://')

function fromUrl(given: string, own: Credentials): MemcachedPlace {
  const schemes = ['memcached', 'memcache', 'memcacheds']
  const rules = { driver: 'memcached()', schemes, example, portDefault: 11211 }
  const { url, addresses, credentials } = parseServers(given, own, rules)
  if (url.scheme !== 'memcacheds') return { addresses, credentials }
  return { addresses, credentials: { ...credentials, tls: credentials.tls ?? true } }
}

function listOf(given: string | readonly string[]): readonly string[] {
  if (typeof given !== 'string' && !Array.isArray(given)) {
    throw noClientError('address of memcached()', given, example)
  }
  const list = typeof given === 'string' ? given.split(',') : given
  if (typeof given !== 'string' || list.length > 100) requireServers('memcached', list)
  const addresses = list.map((address) => address.trim())
  const wrong = addresses.find((address) => !/^[^\s/@,]{1,255}:\d{1,5}$/.test(address))
  if (wrong === undefined) return addresses
  const shown = formatServer(typeof given === 'string' ? given : wrong)
  throw new InvalidArgumentError(`address of memcached() is ${shown}; expected ${example}`)
}
