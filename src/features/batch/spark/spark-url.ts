/**
 * The connection string of Spark Connect: `sc://host:port/;name=value;…`. No message here shows it, because it may hold a token.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { isLoopback } from '../../../core/runtime/tls/credentials.ts'

export interface SparkUrl {
  /** `host:port`. */
  readonly address: string
  readonly useSsl: boolean
  readonly token: string | undefined
  readonly userId: string | undefined
  readonly userAgent: string | undefined
  readonly sessionId: string | undefined
  readonly messageBytesMax: number
  /** The other parameters, which Spark's clients send as gRPC metadata. */
  readonly headers: Readonly<Record<string, string>>
}

const urlPattern = /^sc:\/\/(\[[\da-f:.]+\]|[\w.-]+)(?::(\d{1,5}))?(?:\/(;.*)?)?$/is
const uuid = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i
/** Keepalive is left to the silence timeout of a call. */
const notHeaders =
  /^(token|use_ssl|user_id|user_agent|session_id|grpc_max_message_size|grpc_keepalive_\w+)$/
/** HTTP/2 and gRPC set these themselves. */
const reserved =
  /^(te|host|content-(type|length)|connection|upgrade|keep-alive|transfer-encoding|grpc-.*)$/

const urlError = (problem: string) => new InvalidArgumentError(`the URL of spark() ${problem}`)

const headerLengthMax = 16_384

const isHeaderValue = (text: unknown): boolean =>
  typeof text === 'string' && text.length <= headerLengthMax && /^[ -~]*$/.test(text)

export const isToken = (text: unknown): boolean => isHeaderValue(text) && `${text}`.trim() !== ''
export const expectedToken: string = `expected 1 to ${headerLengthMax} characters of printable ASCII`

/** @throws {InvalidArgumentError} */
export function parseSparkUrl(url: string): SparkUrl {
  const [, host, port = '15002', list = ''] =
    (typeof url === 'string' && urlPattern.exec(url)) || []
  if (host === undefined || Number(port) < 1 || Number(port) > 65_535)
    throw urlError('is malformed; expected sc://host:port, or sc://host:port/;name=value')
  const parameters = new Map(list.split(';').filter(Boolean).map(parseParameter))
  const useSsl = parameters.get('use_ssl')?.toLowerCase() ?? 'false'
  if (useSsl !== 'true' && useSsl !== 'false')
    throw urlError('has a bad use_ssl; expected true or false')
  const sessionId = parameters.get('session_id')
  if (sessionId !== undefined && !uuid.test(sessionId))
    throw urlError('has a bad session_id; expected a UUID')
  const messageBytesMax = Number(parameters.get('grpc_max_message_size') ?? 2 ** 27)
  if (!Number.isInteger(messageBytesMax) || messageBytesMax < 1 || messageBytesMax >= 2 ** 31)
    throw urlError('has a bad grpc_max_message_size; expected 1 to 2147483647 bytes')
  const token = parameters.get('token')
  if (token !== undefined && !isToken(token)) throw urlError(`has a bad token; ${expectedToken}`)
  const headers = [...parameters].filter(([name]) => !notHeaders.test(name)).map(toHeader)
  return {
    address: `${host.toLowerCase()}:${Number(port)}`,
    useSsl: useSsl === 'true',
    token,
    userId: parameters.get('user_id'),
    userAgent: parameters.get('user_agent'),
    sessionId,
    messageBytesMax,
    headers: Object.fromEntries(headers),
  }
}

/** As in Spark's own clients, a token turns TLS on, unless it stays on this machine. */
export function needsTls({ address, useSsl }: SparkUrl, hasToken: boolean): boolean {
  return useSsl || (hasToken && !isLoopback(address))
}

function parseParameter(text: string, index: number): [string, string] {
  const [, name, value = ''] = /^([\w.-]+)=(.*)$/s.exec(text) ?? []
  if (name === undefined) throw urlError(`has a bad parameter ${index + 1}; expected name=value`)
  try {
    return [name, decodeURIComponent(value)]
  } catch {
    throw urlError(`has a bad % in ${name}; expected %25 for a percent sign`)
  }
}

function toHeader([rawName, value]: [string, string]): [string, string] {
  const name = rawName.toLowerCase()
  // Otherwise `USE_SSL=true` would be sent as a header, over a connection without TLS.
  if (notHeaders.test(name)) throw urlError(`has the parameter ${rawName}; expected ${name}`)
  if (reserved.test(name)) throw urlError(`has the parameter ${rawName}, which gRPC reserves`)
  if (!isHeaderValue(value)) throw urlError(`has a bad ${rawName}; expected printable ASCII`)
  return [name, value]
}
