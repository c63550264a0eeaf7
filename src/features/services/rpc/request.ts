/**
 * The header of a request: the procedure, the time left, the call id and the attempt number.
 * The deadline is sent as a remaining duration, because two clocks are never compared.
 *
 *   remainingMs u32 │ flags u8 │ attempt u8 │ service version u16
 *   route length u8, route │ call id length u8, call id │ headers length u16, headers JSON │ payload
 *
 * The payload of an ordered call begins with its key: length u16, key.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireLength, requireOptions } from '../../../core/options/arguments.ts'
import { encodeWithPrefix, takeBytes } from './framing/buffer-pool.ts'
import { decodeText, readU32, writeU32 } from './framing/wire-format.ts'
import { RpcProtocolError } from './rpc-error.ts'
import type { Procedure, Procedures, Service } from './service.ts'
import { isStream } from './streaming/stream-schema.ts'

export type Headers = Readonly<Record<string, string>>

export const requestFlag = {
  urgent: 2,
  oneWay: 4,
  streamsInput: 8,
  streamsOutput: 16,
  /** The payloads of this call, both ways, are MessagePack. */
  msgpack: 32,
  /** They may be compressed. */
  gzip: 64,
  ordered: 128,
} as const

export const streamFlags: number = requestFlag.streamsInput | requestFlag.streamsOutput

/** The flags that follow from the definition. */
export function flagsOf(
  service: Service<Procedures>,
  procedure: Procedure<unknown, unknown>,
): number {
  return (
    (procedure.oneWay ? requestFlag.oneWay : 0) |
    (procedure.ordered ? requestFlag.ordered : 0) |
    (isStream(procedure.input) ? requestFlag.streamsInput : 0) |
    (isStream(procedure.output) ? requestFlag.streamsOutput : 0) |
    (service.codec ? requestFlag.msgpack : 0) |
    (service.compression ? requestFlag.gzip : 0)
  )
}

/** Ends the route of an ordered call on the wire. */
export const orderedSuffix = '#ordered'

export function wireRoute(route: string, flags: number): string {
  return flags & requestFlag.ordered ? route + orderedSuffix : route
}

export function withKey(key: string, payload: Uint8Array): Uint8Array {
  const text = encoder.encode(key)
  const bytes = new Uint8Array(2 + text.length + payload.length)
  bytes.set([text.length >>> 8, text.length])
  bytes.set(text, 2)
  bytes.set(payload, 2 + text.length)
  return bytes
}

export interface RequestHead {
  /** `service/procedure`. */
  readonly route: string
  readonly version: number
  /** 1 to 4_294_967_295. */
  readonly remainingMs: number
  /** 1 for the first attempt. */
  readonly attempt: number
  readonly callId: string
  /** The caller chose the id on purpose: it is an idempotency key. */
  readonly keyed: boolean
  /** A combination of `requestFlag` bits. */
  readonly flags: number
  readonly headers: Headers
}

export interface Request extends RequestHead {
  /** Only an ordered call has one. */
  readonly key: string | undefined
  readonly payload: Uint8Array
}

const headersBytesMax = 8_192

const fixedBytes = 8
const keyedFlag = 1
const notAscii = /[\u0080-\uffff]/
const noHeaders: Headers = Object.freeze({})
const encoder = new TextEncoder()
const empty = new Uint8Array(0)

/** Routes are few and repeat, so their bytes are made once, by `routeBytes`. */
export function routeBytes(route: string): Uint8Array {
  return encoder.encode(route)
}

/**
 * A header that is not a string would make the server close the shared connection.
 * @throws {InvalidArgumentError}
 */
export function requireHeaders(headers: Headers): void {
  requireOptions('headers', headers)
  for (const [name, text] of Object.entries(headers)) {
    requireLength(`header "${name}"`, text, headersBytesMax)
  }
}

/** @throws {InvalidArgumentError} headers or call id too long. */
export function encodeHeaders(headers: Headers | undefined): Uint8Array {
  if (headers === undefined) return empty
  // Every traced call has headers, and a buffer of their own would cost more than their span.
  const bytes = encodeWithPrefix(0, JSON.stringify(headers)).subarray(1)
  if (bytes.length <= headersBytesMax) return bytes
  throw new InvalidArgumentError(
    `the headers take ${bytes.length} bytes; expected at most ${headersBytesMax}`,
  )
}

export interface RequestParts {
  readonly route: Uint8Array
  readonly version: number
  readonly attempt: number
  readonly callId: string
  readonly keyed: boolean
  readonly flags?: number
  readonly headers: Uint8Array
  readonly payload: Uint8Array
}

export function encodeRequest(parts: RequestParts, remainingMs: number): Uint8Array {
  const { route, callId, headers, payload } = parts
  // Ids are short and nearly always ASCII, for which a loop beats the encoder.
  const encodedId = notAscii.test(callId) ? encoder.encode(callId) : undefined
  const idBytes = (encodedId ?? callId).length
  const bytes = takeBytes(fixedBytes + 4 + route.length + idBytes + headers.length + payload.length)
  writeU32(bytes, 0, Math.min(0xffff_ffff, Math.max(1, Math.ceil(remainingMs))))
  bytes[4] = (parts.keyed ? keyedFlag : 0) | (parts.flags ?? 0)
  bytes[5] = Math.min(255, parts.attempt)
  bytes[6] = parts.version >>> 8
  bytes[7] = parts.version
  bytes[8] = route.length
  bytes.set(route, 9)
  let at = 9 + route.length
  if (encodedId !== undefined) bytes.set(encodedId, at + 1)
  else for (let i = 0; i < idBytes; i++) bytes[at + 1 + i] = callId.charCodeAt(i)
  bytes[at] = idBytes
  at += 1 + idBytes
  bytes[at] = headers.length >>> 8
  bytes[at + 1] = headers.length
  if (headers.length > 0) bytes.set(headers, at + 2)
  at += 2 + headers.length
  bytes.set(payload, at)
  return bytes
}

/** @throws {RpcProtocolError} the request is truncated or malformed. */
export function decodeRequest(bytes: Uint8Array): Request {
  const routeEnd = fixedBytes + 1 + (bytes[fixedBytes] ?? 0)
  const idEnd = routeEnd + 1 + (bytes[routeEnd] ?? 0)
  const headersBytes = ((bytes[idEnd] ?? 0) << 8) | (bytes[idEnd + 1] ?? 0)
  const at = idEnd + 2 + headersBytes
  const isOrdered = ((bytes[4] ?? 0) & requestFlag.ordered) !== 0
  const keyEnd = isOrdered ? at + 2 + (((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0)) : at
  if (keyEnd > bytes.length) throw new RpcProtocolError('a request is truncated')
  return {
    route: shortText(bytes, fixedBytes + 1, routeEnd),
    callId: shortText(bytes, routeEnd + 1, idEnd),
    headers: headersBytes === 0 ? noHeaders : decodeHeaders(bytes.subarray(idEnd + 2, at)),
    remainingMs: readU32(bytes, 0),
    keyed: ((bytes[4] ?? 0) & keyedFlag) !== 0,
    flags: (bytes[4] ?? 0) & ~keyedFlag,
    attempt: bytes[5] ?? 1,
    version: ((bytes[6] ?? 0) << 8) | (bytes[7] ?? 0),
    key: isOrdered ? decodeText(bytes.subarray(at + 2, keyEnd)) : undefined,
    payload: bytes.subarray(keyEnd),
  }
}

/** @throws {RpcProtocolError} not valid UTF-8. */
function shortText(bytes: Uint8Array, from: number, to: number): string {
  const units = new Array<number>(to - from)
  for (let at = from; at < to; at++) {
    const byte = bytes[at] ?? 0
    if (byte > 127) return decodeText(bytes.subarray(from, to))
    units[at - from] = byte
  }
  return String.fromCharCode.apply(undefined, units)
}

function decodeHeaders(bytes: Uint8Array): Headers {
  if (bytes.length > headersBytesMax) throw new RpcProtocolError('the headers are too long')
  let value: unknown
  try {
    value = JSON.parse(decodeText(bytes))
  } catch (cause) {
    throw new RpcProtocolError('the headers are not JSON', { cause })
  }
  if (typeof value !== 'object' || value === null || Array.isArray(value)) {
    throw new RpcProtocolError('the headers are not an object')
  }
  const headers: Record<string, string> = Object.create(null)
  for (const [name, text] of Object.entries(value)) {
    if (typeof text !== 'string') throw new RpcProtocolError('a header is not a string')
    headers[name] = text
  }
  return headers
}
