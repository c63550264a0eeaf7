/**
 * The client library that `kafka()` was given: the user's KafkaJS object, or `@platformatic/kafka` with the options for a URL.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { requireOneOf } from '../../core/options/arguments.ts'
import { loadTls } from '../../core/runtime/tls/credentials.ts'
import { parseServers } from '../shared/connection/servers.ts'
import { requireCredentials, requireServers } from '../shared/credentials.ts'
import { addKafkaJsDecoders, addPlatformaticDecoders } from './compression/register.ts'
import type { KafkaJs } from './kafkajs-client.ts'
import type { KafkaCredentials } from './options.ts'
import { type Address, loadPlatformatic, type Platformatic } from './platformatic-api.ts'

/** What the library's `Producer`, `Consumer`, `Admin` and `Connection` have in common. */
export interface PlatformaticOptions {
  readonly clientId: string
  readonly bootstrapBrokers: readonly Address[]
  readonly tls?: object
  readonly tlsServerName?: boolean
  readonly sasl?: object
}

export interface PlatformaticSource {
  readonly kind: 'platformatic'
  readonly library: Platformatic
  readonly seeds: readonly Address[]
  /** Call it for each new client: it loads the current certificates. */
  options(): Promise<PlatformaticOptions>
}

export type KafkaSource = PlatformaticSource | { readonly kind: 'kafkajs'; readonly kafka: KafkaJs }

const mechanisms = ['SCRAM-SHA-512', 'SCRAM-SHA-256', 'PLAIN', 'OAUTHBEARER']

const isKafkaJs = (value: unknown): value is KafkaJs =>
  typeof (value as KafkaJs | undefined)?.consumer === 'function'

export const isIpAddress = (host: string): boolean => /^[\d.]+$|:/.test(host)

/**
 * Validates the arguments immediately.
 * @returns A function that loads the library.
 */
export function kafkaSource(
  brokers: string | readonly string[] | KafkaJs,
  credentials: KafkaCredentials = {},
): () => Promise<KafkaSource> {
  if (typeof brokers === 'string') return sourceFromUrl(brokers, credentials)
  if (!isKafkaJs(brokers)) return platformaticSource(brokers, credentials)
  const { tls, user, password, mechanism, token } = credentials
  if ([tls, user, password, mechanism, token].every((value) => value === undefined)) {
    return async () => {
      await addKafkaJsDecoders()
      return { kind: 'kafkajs', kafka: brokers }
    }
  }
  throw new InvalidArgumentError(
    'kafka() got a client and credentials; expected them in new Kafka({ ssl, sasl })',
  )
}

function sourceFromUrl(address: string, extra: KafkaCredentials): () => Promise<KafkaSource> {
  const { url, addresses, credentials } = parseServers(address, extra, {
    driver: 'kafka()',
    schemes: ['kafka', 'kafka+ssl'],
    example: 'kafka://host-1:9092,host-2:9092, or kafka+ssl:// for TLS',
    parameters: ['mechanism'],
    portDefault: 9092,
  })
  const mechanism = url.query.get('mechanism')?.toUpperCase() as KafkaCredentials['mechanism']
  return platformaticSource(addresses, {
    ...(url.scheme === 'kafka+ssl' && { tls: true }),
    ...(mechanism && { mechanism }),
    // An `undefined` must not turn off what the URL asks for.
    ...Object.fromEntries(Object.entries(credentials).filter(([, value]) => value !== undefined)),
  })
}

function platformaticSource(
  brokers: readonly string[],
  credentials: KafkaCredentials,
): () => Promise<KafkaSource> {
  requireServers('kafka', brokers)
  requireCredentials('kafka', credentials)
  const sasl = toSaslOptions(credentials)
  const seeds = brokers.map(parseAddress)
  async function options(): Promise<PlatformaticOptions> {
    const tls = await (credentials.tls && loadTls(credentials.tls, 'server'))
    return {
      clientId: 'holdfast',
      bootstrapBrokers: seeds,
      ...(tls && { tls, tlsServerName: !seeds.some(({ host }) => isIpAddress(host)) }),
      ...(sasl && { sasl }),
    }
  }
  return async () => {
    const library = await loadPlatformatic()
    await addPlatformaticDecoders(library)
    return { kind: 'platformatic', library, seeds, options }
  }
}

function toSaslOptions({ user, password, token, ...rest }: KafkaCredentials): object | undefined {
  const { mechanism = token === undefined ? 'SCRAM-SHA-512' : 'OAUTHBEARER' } = rest
  requireOneOf('mechanism of kafka()', mechanism, mechanisms)
  if (mechanism !== 'OAUTHBEARER' && token === undefined)
    return user === undefined ? undefined : { mechanism, username: user, password }
  // Not `requireFunction`, which would show a token that is given as a string.
  if (typeof token !== 'function')
    throw new InvalidArgumentError(
      'token of kafka() is not a function; expected one that returns the token',
    )
  if (mechanism === 'OAUTHBEARER' && user === undefined)
    return { mechanism, token, authBytesValidator: checkTokenResponse }
  throw new InvalidArgumentError(
    'kafka() has a token, and also a user or a mechanism for passwords; expected one kind of login',
  )
}

/** A broker refuses a token with a message in place of an error code (RFC 7628), which the library takes for success. */
function checkTokenResponse(
  response: Buffer,
  done: (error: Error | null, response?: Buffer) => void,
): void {
  const message = `the broker rejects the token: ${response.toString()}`
  if (response.length === 0) done(null, response)
  else done(Object.assign(new Error(message), { apiId: 'SASL_AUTHENTICATION_FAILED' }))
}

function parseAddress(broker: string): Address {
  const [, host, port] = /^\[?([\w.:-]+?)\]?:(\d{1,5})$/.exec(broker) ?? []
  if (host !== undefined && Number(port) < 65_536) return { host, port: Number(port) }
  throw new InvalidArgumentError(
    `a broker of kafka() is "${broker.replace(/.*@/, '…@')}"; expected host:port`,
  )
}
