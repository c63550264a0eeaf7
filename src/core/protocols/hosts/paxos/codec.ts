/**
 * Encodes Paxos messages and records as a format number followed by JSON, with bytes in Base64. The format favors readability
 * over size.
 */

import { CorruptDataError, FormatTooNewError } from '../../../errors/errors.ts'
import type { DurableState } from '../../paxos/types.ts'

const format = 1
const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })

export function encode(value: unknown): Uint8Array {
  const text = encoder.encode(JSON.stringify(value, packBytes))
  const bytes = new Uint8Array(text.length + 1)
  bytes[0] = format
  bytes.set(text, 1)
  return bytes
}

/**
 * Decodes a value without validating its shape.
 * @throws {FormatTooNewError}
 * @throws {CorruptDataError}
 */
export function decode<Value>(bytes: Uint8Array): Value {
  const [first = 0] = bytes
  if (first > format) {
    throw new FormatTooNewError(`the bytes have format ${first}; this code knows ${format}`)
  }
  try {
    if (first !== format) throw new Error(`format ${first}`)
    return JSON.parse(decoder.decode(bytes.subarray(1)), unpackBytes)
  } catch (cause) {
    throw new CorruptDataError('the bytes are no message and no record', { cause })
  }
}

// No message or record has a property with this name.
const bytesKey = '$bytes'

function packBytes(_: string, value: unknown): unknown {
  if (!(value instanceof Uint8Array)) return value
  return { [bytesKey]: value.toBase64() }
}

function unpackBytes(_: string, value: unknown): unknown {
  if (typeof value !== 'object' || value === null || !(bytesKey in value)) return value
  return Uint8Array.fromBase64(String(value[bytesKey]))
}

export function encodeState(state: DurableState): Uint8Array {
  return encode({ ...state, peers: [...state.peers], entries: [...state.entries] })
}

/** @throws {FormatTooNewError} @throws {CorruptDataError} */
export function decodeState(bytes: Uint8Array): DurableState {
  type Packed = Omit<DurableState, 'peers' | 'entries'> & {
    readonly peers: [string, string][]
    readonly entries: [number, NonNullable<ReturnType<DurableState['entries']['get']>>][]
  }
  const { peers, entries, ...rest } = decode<Packed>(bytes)
  // JSON leaves out what is undefined.
  return { ...rest, snapshot: rest.snapshot, peers: new Map(peers), entries: new Map(entries) }
}
