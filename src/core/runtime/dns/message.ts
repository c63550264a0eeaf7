/**
 * Encodes and decodes DNS messages (RFC 1035, RFC 6891), for the record types that Holdfast uses.
 */
import type * as wire from 'dns-packet'
import { dnsPacket } from './packet-codec.ts'

export interface DnsMessage {
  readonly id: number
  readonly isResponse: boolean
  readonly isAuthoritative: boolean
  /** The response did not fit, so the client should retry over TCP. */
  readonly isTruncated: boolean
  /** The RD flag, which is copied from the query to the response. */
  readonly wantsRecursion: boolean
  /** 0 is a standard query. Other opcodes administer name servers. */
  readonly opcode: number
  readonly code: DnsCode
  readonly question: DnsQuestion | undefined
  readonly answers: readonly DnsRecord[]
  readonly authorities: readonly DnsRecord[]
  readonly additionals: readonly DnsRecord[]
  /** The EDNS limit for a UDP response. `undefined` means that the sender accepts only 512 bytes. */
  readonly udpBytesMax: number | undefined
}

export interface DnsQuestion {
  readonly name: string
  /** `A`, `SRV`, or any other. */
  readonly type: string
}

export type DnsRecord = { readonly name: string; readonly ttlS: number } & (
  | { readonly type: 'A' | 'AAAA' | 'CNAME'; readonly data: string }
  | { readonly type: 'SRV'; readonly data: DnsService }
  | { readonly type: 'SOA'; readonly data: DnsAuthority }
)

export interface DnsService {
  readonly priority: number
  readonly weight: number
  readonly port: number
  readonly target: string
}

export interface DnsAuthority {
  readonly mname: string
  readonly rname: string
  readonly serial: number
  /** Seconds. */
  readonly refresh: number
  readonly retry: number
  readonly expire: number
  /** The TTL for negative caching. */
  readonly minimum: number
}

/** Response codes (RCODE). */
export const dnsCodes = {
  fine: 0,
  malformed: 1,
  serverFailed: 2,
  noSuchName: 3,
  notImplemented: 4,
  refused: 5,
} as const
/** Any RCODE, including those that `dnsCodes` does not list. */
export type DnsCode = number

const flagBits = { authoritative: 1 << 10, truncated: 1 << 9, recursion: 1 << 8 }
const supportedTypes: ReadonlySet<string> = new Set(['A', 'AAAA', 'CNAME', 'SRV', 'SOA'])
type PacketRecord = NonNullable<wire.Packet['answers']>[number]

/**
 * Skips records of unsupported types.
 * @returns `undefined` if the message is malformed.
 */
export function readMessage(bytes: Uint8Array): DnsMessage | undefined {
  let packet: wire.DecodedPacket
  try {
    packet = dnsPacket.decode(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength))
  } catch {
    return undefined
  }
  const { id = 0, flags = 0, questions = [], answers, authorities, additionals } = packet
  const [question] = questions
  const options = additionals?.find((record) => record.type === 'OPT')
  return {
    id,
    isResponse: packet.type === 'response',
    isAuthoritative: (flags & flagBits.authoritative) !== 0,
    isTruncated: (flags & flagBits.truncated) !== 0,
    wantsRecursion: (flags & flagBits.recursion) !== 0,
    opcode: (flags >> 11) & 15,
    code: flags & 15,
    question: questions.length === 1 ? question : undefined,
    answers: toDnsRecords(answers),
    authorities: toDnsRecords(authorities),
    additionals: toDnsRecords(additionals),
    udpBytesMax: options?.type === 'OPT' ? options.udpPayloadSize : undefined,
  }
}

function toDnsRecords(records: readonly PacketRecord[] = []): readonly DnsRecord[] {
  return records.flatMap((record) => {
    if (!supportedTypes.has(record.type)) return []
    const { name, type, ttl = 0, data } = record as { ttl?: number } & Omit<DnsRecord, 'ttlS'>
    return { name, type, ttlS: ttl, data } as DnsRecord
  })
}

export function writeMessage(message: DnsMessage): Uint8Array {
  const { id, question, udpBytesMax } = message
  const flags =
    (message.isAuthoritative ? flagBits.authoritative : 0) |
    (message.isTruncated ? flagBits.truncated : 0) |
    (message.wantsRecursion ? flagBits.recursion : 0)
  const additionals = message.additionals.map(toPacketRecord)
  if (udpBytesMax !== undefined) {
    const options = { udpPayloadSize: udpBytesMax, extendedRcode: 0, ednsVersion: 0, flags: 0 }
    additionals.push({ type: 'OPT', name: '.', options: [], flag_do: false, ...options })
  }
  return dnsPacket.encode({
    type: message.isResponse ? 'response' : 'query',
    id,
    flags: flags | (message.opcode << 11) | message.code,
    questions: question === undefined ? [] : [question as wire.Question],
    answers: message.answers.map(toPacketRecord),
    authorities: message.authorities.map(toPacketRecord),
    additionals,
  })
}

function toPacketRecord({ name, type, ttlS, data }: DnsRecord): PacketRecord {
  return { name, type, ttl: ttlS, data } as PacketRecord
}

/** Adds the two-byte length prefix that DNS over TCP uses. */
export function frameMessage(message: Uint8Array): Uint8Array {
  const frame = new Uint8Array(2 + message.length)
  frame[0] = message.length >> 8
  frame[1] = message.length & 255
  frame.set(message, 2)
  return frame
}

/**
 * Reassembles messages from a TCP stream.
 * @returns a function that takes a chunk and returns the complete messages.
 */
export function createMessageSplitter(): (chunk: Uint8Array) => readonly Uint8Array[] {
  let buffered: Uint8Array = new Uint8Array(0)
  return (chunk) => {
    const bytes = new Uint8Array(buffered.length + chunk.length)
    bytes.set(buffered)
    bytes.set(chunk, buffered.length)
    const messages: Uint8Array[] = []
    let offset = 0
    for (;;) {
      const end = offset + 2 + (((bytes[offset] ?? 0) << 8) | (bytes[offset + 1] ?? 0))
      if (offset + 2 > bytes.length || end > bytes.length) break
      messages.push(bytes.subarray(offset + 2, end))
      offset = end
    }
    buffered = bytes.slice(offset)
    return messages
  }
}
