/**
 * Headers of NATS as pairs, in which a name can repeat.
 */
import { errorMessage } from '../../errors/describe-error.ts'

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

/** @param read the client parses headers on first use, and throws at a name that the protocol forbids. */
export function headerPairs(read: () => Iterable<[string, string[]]> | undefined): HeaderPairs {
  try {
    const headers = read()
    if (headers === undefined) return []
    return [...headers].flatMap(([name, values]) => values.map((value) => [name, value] as const))
  } catch (error) {
    return [[errorHeader, errorMessage(error)]]
  }
}
