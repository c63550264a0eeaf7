/**
 * Compression of messages, each by itself, with limits against decompression bombs: a message unpacks
 * to no more than a plain one may have, and to no more than a hundred times what was sent.
 */

import { LimitExceededError } from '../../../core/errors/errors.ts'
import { requireFunction, requireInteger, requireOptions } from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import { type Codec, payloadFormat, withFormat } from './codec.ts'

const names = optionNames<GzipOptions>(
  { sizeBytesMin: true, level: true },
  { threshold: 'sizeBytesMin' },
)

export interface Compression {
  readonly name: 'gzip'
  readonly sizeBytesMin: number
  /** Returns the compressed bytes. */
  compress(bytes: Uint8Array): Uint8Array
  /** Stops and throws at the limit. Ignores zeros after the end. */
  decompress(bytes: Uint8Array, sizeBytesMax: number): Uint8Array
}

/** The part of Node's zlib that is used. */
export interface Zlib {
  gzipSync(bytes: Uint8Array, options: { level: number }): Uint8Array
  gunzipSync(bytes: Uint8Array, options: { maxOutputLength: number }): Uint8Array
}

export interface GzipOptions {
  /**
   * Smaller messages are not compressed. 1 to 4 MiB.
   * @defaultValue 1_024
   */
  readonly sizeBytesMin?: number
  /**
   * The zlib level, from 1 (fastest) to 9 (smallest). Compression runs on the event loop.
   * @defaultValue 1
   */
  readonly level?: number
}

const expansionMax = 100

/**
 * Compresses each message of a service with gzip. Pass the `node:zlib` module, and give the result to `service` as
 * `compression`.
 */
export function gzip(zlib: Zlib, options: GzipOptions = {}): Compression {
  requireFunction('gzipSync of the zlib given to gzip()', zlib?.gzipSync)
  requireFunction('gunzipSync of the zlib given to gzip()', zlib.gunzipSync)
  requireOptions('options of gzip()', options)
  const { sizeBytesMin = 1_024, level = 1 } = options
  requireInteger('sizeBytesMin of gzip()', sizeBytesMin, 1, 4_194_304)
  requireInteger('level of gzip()', level, 1, 9)
  requireKnownOptions('gzip()', options, names)
  return {
    name: 'gzip',
    sizeBytesMin,
    compress: (bytes) => zlib.gzipSync(bytes, { level }),
    decompress: (bytes, maxOutputLength) => zlib.gunzipSync(bytes, { maxOutputLength }),
  }
}

/** The codec, with its larger messages compressed. */
export function withCompression(
  codec: Codec,
  compression: Compression | undefined,
  messageBytesMax: number,
): Codec {
  if (compression === undefined) return codec
  return {
    name: codec.name,
    encode(value) {
      const plain = codec.encode(value)
      // What is too large stays so, and is refused before it is sent.
      if (plain.length < compression.sizeBytesMin || plain.length > messageBytesMax) return plain
      const packed = compression.compress(plain)
      if (packed.length + 1 >= plain.length) return plain
      // Pad a highly compressible message with zeros, so that it does not look like a decompression bomb.
      const padded = new Uint8Array(Math.max(packed.length, Math.ceil(plain.length / expansionMax)))
      padded.set(packed)
      return withFormat(payloadFormat.gzip, padded)
    },
    decode(bytes) {
      if (bytes[0] !== payloadFormat.gzip) return codec.decode(bytes)
      const sizeBytesMax = Math.min(messageBytesMax, bytes.length * expansionMax)
      return codec.decode(decompress(compression, bytes.subarray(1), sizeBytesMax))
    },
  }
}

function decompress(compression: Compression, bytes: Uint8Array, sizeBytesMax: number): Uint8Array {
  try {
    return compression.decompress(bytes, sizeBytesMax)
  } catch (cause) {
    throw new LimitExceededError(
      `the payload is not valid gzip, or expands to more than ${sizeBytesMax} bytes`,
      { cause },
    )
  }
}
