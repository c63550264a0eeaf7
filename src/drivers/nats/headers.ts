/**
 * Headers of NATS as pairs, in which a name can repeat.
 */
import { errorMessage } from '../../core/errors/describe-error.ts'
import { textOfBytes } from '../../core/ports/data/byte-text.ts'

export type HeaderPairs = readonly (readonly [name: string, value: string])[]

/** Holds the subject of a message in an existing stream. */
export const subjectHeader = 'nats-subject'
const errorHeader = 'nats-header-error'

const encoder = new TextEncoder()

/** The server acts on these: they can deduplicate, expire or purge messages. */
export const isServerHeader = (name: string): boolean => /^nats-/i.test(name)

/** Whether it arrives unchanged. A line break would start another header, and clients trim values. */
export const fitsHeader = (name: string, value: string): boolean =>
  /^[!-9;-~]+$/.test(name) && !/[\r\n]/.test(value) && value === value.trim()

/** What a connection of any version accepts as headers. Each pair must pass `fitsHeader`. */
export function wireHeaders(pairs: HeaderPairs): { encode(): Uint8Array } {
  const lines = pairs.map(([name, value]) => `${name}: ${value}\r\n`).join('')
  return { encode: () => encoder.encode(`NATS/1.0\r\n${lines}\r\n`) }
}

/** Whether the client may have replaced bytes that are not UTF-8. */
export const hasReplacements = (pairs: HeaderPairs): boolean =>
  pairs.some(([, value]) => value.includes('\ufffd'))

const decodeLatin1 = (text: string): string =>
  textOfBytes(Uint8Array.from(text, (byte) => byte.charCodeAt(0)))

/** @param block has one character for each byte. */
function parseHeaderBlock(block: string): HeaderPairs {
  return block
    .split('\r\n')
    .slice(1)
    .flatMap((line) => {
      const [, name, value = ''] = /^([^:]+):[ \t]*(.*[^ \t])?/s.exec(line) ?? []
      return name === undefined ? [] : [[decodeLatin1(name), decodeLatin1(value)] as const]
    })
}

/** The header block of a delivered message. It is internal to the clients, so another connection may lack it. */
export function deliveredBlock(message: object): string | undefined {
  const { _rdata: bytes, _msg } = message as { _rdata?: Uint8Array; _msg?: { hdr: number } }
  return bytes && _msg && Buffer.from(bytes.subarray(0, _msg.hdr)).toString('latin1')
}

/** The header block of a message that the leader has returned, in the pinned version of `@nats-io/jetstream`. */
export function storedBlock(message: object): string | undefined {
  const base64 = (message as { smr?: { message: { hdrs?: string } } }).smr?.message.hdrs
  return base64 && atob(base64)
}

/**
 * @param read the client parses headers on first use, as UTF-8, and throws at a name that the protocol forbids.
 * @param readBlock gives the bytes, for what the client has lost.
 */
export function headerPairs(
  read: () => Iterable<[string, string[]]> | undefined,
  readBlock: () => string | undefined,
): HeaderPairs {
  try {
    const headers = read()
    if (headers === undefined) return []
    const pairs = [...headers].flatMap(([name, values]) =>
      values.map((value) => [name, value] as const),
    )
    const block = hasReplacements(pairs) ? readBlock() : undefined
    return block === undefined ? pairs : parseHeaderBlock(block)
  } catch (error) {
    return [...parseHeaderBlock(readBlock() ?? ''), [errorHeader, errorMessage(error)]]
  }
}
