/**
 * A DNS stub resolver (RFC 1035). It queries the machine's name servers in order, over UDP, and over TCP if the response is
 * truncated. Unlike `dns.resolveSrv`, it returns the TTL, also for a negative response.
 */
import { CancelledError, InvalidArgumentError, UnavailableError } from '../../errors/errors.ts'
import type { NameAnswer, Network, RecordsByType } from '../network.ts'
import type { Runtime } from '../runtime.ts'
import {
  createMessageSplitter,
  type DnsMessage,
  dnsCodes,
  frameMessage,
  readMessage,
  writeMessage,
} from './message.ts'

export type ResolverRuntime = Pick<Runtime, 'timers' | 'random'> & {
  readonly network: Pick<Network, 'bind' | 'connect'>
}

export interface NameQuestion<Type extends keyof RecordsByType> {
  readonly name: string
  readonly type: Type
  /** 1 to 600_000, for all servers together. */
  readonly timeoutMs: number
  readonly signal?: AbortSignal
}

/** Each server is queried up to twice, because datagrams can be lost. */
const rounds = 2
const udpBytesMax = 1_232
/** A very long TTL would hide changes, and a TTL of zero would cause a query for every use. */
const ttlRangeS = { min: 1, max: 3_600 }
/** For negative responses without an SOA record. */
const negativeTtlS = 5

/**
 * @param servers `1.1.1.1`, `10.0.0.2:5353` or `[fd00::1]:53`.
 * @throws {UnavailableError} no server gave a usable response.
 * @throws {CancelledError}
 */
export async function resolveName<Type extends keyof RecordsByType>(
  runtime: ResolverRuntime,
  servers: readonly string[],
  question: NameQuestion<Type>,
): Promise<NameAnswer<RecordsByType[Type]>> {
  const { name, type, timeoutMs, signal } = question
  if (!isDnsName(name))
    throw new InvalidArgumentError(`"${name.slice(0, 60)}" is not a valid host name`)
  const attempts = Array.from({ length: rounds }, () => servers).flat()
  const attemptMs = Math.max(1, Math.floor(timeoutMs / Math.max(1, attempts.length)))
  let reason = 'this machine has no name servers'
  for (const server of attempts) {
    if (signal?.aborted) break
    const response = await queryServer(runtime, withDefaultPort(server), question, attemptMs)
    const code = response?.code
    if (response !== undefined && (code === dnsCodes.fine || code === dnsCodes.noSuchName)) {
      return toNameAnswer(response, type)
    }
    reason =
      code === undefined ? `${server} did not answer` : `${server} answered with code ${code}`
  }
  if (signal?.aborted) {
    throw new CancelledError(`the DNS lookup of "${name}" was cancelled`, { cause: signal.reason })
  }
  throw new UnavailableError(`the DNS lookup of "${name}" failed: ${reason}`)
}

/** Letters, digits, hyphens and underscores, as in names of hosts and services. */
export function isDnsName(name: string): boolean {
  const label = /^[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$/i
  const plain = name.replace(/\.$/, '')
  return plain.length <= 253 && plain.split('.').every((part) => label.test(part))
}

function withDefaultPort(server: string): string {
  if (/^\[.*\]:\d+$|^[^:]+:\d+$/.test(server)) return server
  return server.includes(':') ? `[${server.replace(/^\[|\]$/g, '')}]:53` : `${server}:53`
}

async function queryServer(
  runtime: ResolverRuntime,
  server: string,
  { name, type, signal }: NameQuestion<keyof RecordsByType>,
  timeoutMs: number,
): Promise<DnsMessage | undefined> {
  const { random } = runtime
  // The random id and source port protect against spoofed responses.
  const id = Math.floor(random.fraction('name-resolver') * 65_536)
  const query: DnsMessage = {
    id,
    question: { name, type },
    udpBytesMax,
    opcode: 0,
    code: 0,
    isResponse: false,
    isAuthoritative: false,
    isTruncated: false,
    wantsRecursion: true,
    answers: [],
    authorities: [],
    additionals: [],
  }
  const matches = ({ id: responseId, isResponse, question }: DnsMessage): boolean =>
    isResponse &&
    responseId === id &&
    (question === undefined ||
      (question.type === type && question.name.toLowerCase() === plainName(name).toLowerCase()))
  const pending = { server, bytes: writeMessage(query), matches, timeoutMs, signal }
  const response = await queryOverUdp(runtime, pending)
  return response?.isTruncated ? queryOverTcp(runtime, pending) : response
}

const plainName = (name: string): string => name.replace(/\.$/, '')

interface PendingQuery {
  readonly server: string
  readonly bytes: Uint8Array
  readonly matches: (message: DnsMessage) => boolean
  readonly timeoutMs: number
  readonly signal: AbortSignal | undefined
}

/** Resolves with the first matching response, or with `undefined` after the timeout. */
function firstResponse(
  { timers }: ResolverRuntime,
  { matches, timeoutMs, signal }: PendingQuery,
  begin: (onBytes: (bytes: Uint8Array) => void, abort: () => void) => void,
): Promise<DnsMessage | undefined> {
  return new Promise((resolve) => {
    const end = (response?: DnsMessage): void => {
      timer.cancel()
      signal?.removeEventListener('abort', abort)
      resolve(response)
    }
    const abort = (): void => end()
    const timer = timers.schedule(timeoutMs, abort)
    signal?.addEventListener('abort', abort, { once: true })
    begin((bytes) => {
      const message = readMessage(bytes)
      if (message !== undefined && matches(message)) end(message)
    }, abort)
  })
}

async function queryOverUdp(
  runtime: ResolverRuntime,
  pending: PendingQuery,
): Promise<DnsMessage | undefined> {
  const { server, bytes } = pending
  const localAddress = server.startsWith('[') ? '[::]:0' : '0.0.0.0:0'
  let handleBytes: (bytes: Uint8Array) => void = () => {}
  const socket = await runtime.network
    .bind(localAddress, (datagram) => {
      if (datagram.source === server) handleBytes(datagram.bytes)
    })
    .catch(() => undefined)
  if (socket === undefined) return undefined
  try {
    return await firstResponse(runtime, pending, (onBytes) => {
      handleBytes = onBytes
      socket.send(server, bytes)
    })
  } finally {
    await socket.close()
  }
}

async function queryOverTcp(
  runtime: ResolverRuntime,
  pending: PendingQuery,
): Promise<DnsMessage | undefined> {
  const { server, bytes, timeoutMs } = pending
  const stream = await runtime.network.connect(server, { timeoutMs }).catch(() => undefined)
  if (stream === undefined) return undefined
  try {
    return await firstResponse(runtime, pending, (onBytes, abort) => {
      const messages = createMessageSplitter()
      stream.receive({
        data: (chunk) => messages(chunk).forEach(onBytes),
        ended: abort,
        failed: abort,
      })
      stream.write(frameMessage(bytes))
    })
  } finally {
    stream.destroy()
  }
}

/** The name may be a CNAME, so every record of the requested type counts. */
function toNameAnswer<Type extends keyof RecordsByType>(
  { answers, authorities }: DnsMessage,
  type: Type,
): NameAnswer<RecordsByType[Type]> {
  const matching = answers.filter((record) => record.type === type)
  const records = matching.map(({ data }) => data as RecordsByType[Type])
  if (records.length > 0) return { records, ttlMs: clampTtlMs(answers.map(({ ttlS }) => ttlS)) }
  const [authority] = authorities.filter((record) => record.type === 'SOA')
  const negativeS =
    authority?.type === 'SOA' ? [authority.ttlS, authority.data.minimum] : [negativeTtlS]
  return { records, ttlMs: clampTtlMs(negativeS) }
}

function clampTtlMs(seconds: readonly number[]): number {
  return 1_000 * Math.min(ttlRangeS.max, Math.max(ttlRangeS.min, Math.min(...seconds)))
}
