/**
 * How a payload is read from the body of a message, and how a byte codec writes one. Other programs may have written it.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  isHoldfastError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { requireText } from '../../../core/options/arguments.ts'
import {
  base64TextOf,
  bytesOfText,
  isBinary,
  nullBody,
  textOfBytes,
} from '../../../core/ports/data/byte-text.ts'
import { forgedPrefix, isEncrypted } from '../../../core/ports/data/encryption.ts'
import { type ByteCodec, isByteCodec } from '../../../core/values/byte-codec.ts'
import type { Codec } from '../../../core/values/codec.ts'
import { parseValue } from '../../../core/values/json/text.ts'
import { requireVersioned, type VersionedOptions } from '../../../core/values/versioned.ts'

export interface PayloadOptions<Payload> extends Omit<VersionedOptions<Payload>, 'codec'> {
  readonly codec?: Codec | ByteCodec<Payload> | undefined
}

const byteOrderMark = 0xfeff

/** @param subject for messages: `the queue "orders"`. @throws {InvalidArgumentError} */
export function requirePayloadOptions(subject: string, options: PayloadOptions<unknown>): void {
  const { codec } = options
  requireVersioned(subject, { ...options, codec: isByteCodec(codec) ? undefined : codec })
  if (isByteCodec(codec) && codec.contentType !== undefined)
    requireText(`contentType of the codec of ${subject}`, codec.contentType, 100)
}

interface Globals {
  readonly Buffer?: { from(buffer: ArrayBufferLike, offset: number, length: number): Uint8Array }
}

/** A `Buffer`, which codecs for Node expect. The Lab runs in a browser, which has none. */
export function toBuffer(body: string): Uint8Array {
  const bytes = bytesOfText(body)
  return (globalThis as Globals).Buffer?.from(bytes.buffer, bytes.byteOffset, bytes.length) ?? bytes
}

export function readJson(body: string): unknown {
  try {
    return parseValue(body)
  } catch (error) {
    if (body === nullBody) return null
    if (body.charCodeAt(0) === byteOrderMark) return JSON.parse(body.slice(1))
    if (!isBinary(body)) throw error
    throw new Error('its body is binary; set a codec with serialize and deserialize')
  }
}

/** Returns a promise only if the codec does. Its rejection is `not-applied`, so the message is retried. */
export function readBytes(subject: string, codec: ByteCodec, body: string): unknown {
  if (body === nullBody) return null
  if (body.startsWith(forgedPrefix)) throw new Error('it is not authentic')
  const value = codec.deserialize(toBuffer(body))
  if (!(value instanceof Promise)) return value
  return value.catch((cause: unknown) => {
    throw codecUnavailable(`${subject} was not deserialized`, cause)
  })
}

/** Returns a promise only if the codec does. @throws {InvalidArgumentError | UnavailableError} */
export function writeBytes(
  subject: string,
  codec: ByteCodec,
  value: unknown,
): string | Promise<string> {
  if (value === null) return nullBody
  let bytes: Uint8Array | Promise<Uint8Array>
  try {
    bytes = codec.serialize(value)
  } catch (cause) {
    throw new InvalidArgumentError(`${subject} cannot be serialized: ${errorMessage(cause)}`, {
      cause,
    })
  }
  if (!(bytes instanceof Promise)) return toBody(subject, bytes)
  return bytes.then(
    (resolved) => toBody(subject, resolved),
    (cause: unknown) => {
      throw codecUnavailable(`${subject} was not serialized`, cause)
    },
  )
}

function toBody(subject: string, bytes: unknown): string {
  if (!ArrayBuffer.isView(bytes)) {
    throw new InvalidArgumentError(
      `the codec gave ${bytes === null ? 'null' : typeof bytes} for the ${subject}; expected a Uint8Array or a Buffer`,
    )
  }
  const view = new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  const text = textOfBytes(view)
  // Text with these prefixes would be mistaken for an encrypted or forged body.
  return isEncrypted(text) || text.startsWith(forgedPrefix) ? base64TextOf(view) : text
}

/** A codec can mark a failure as final by rejecting with an `invalid` error. */
function codecUnavailable(what: string, cause: unknown): unknown {
  if (isHoldfastError(cause) && cause.outcome === 'invalid') return cause
  return new UnavailableError(`${what}: ${errorMessage(cause)}`, { cause })
}
