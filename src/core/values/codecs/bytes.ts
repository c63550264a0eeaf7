/**
 * The byte codecs that need no schema.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'
import type { ByteCodec } from '../byte-codec.ts'

/**
 * Sends and receives message bodies as they are.
 * @example
 * const scans = queue(node, 'scans', { codec: rawBytes })
 * await scans.send(Uint8Array.of(0xff, 0xd8, 0xff))
 */
export const rawBytes: ByteCodec<Uint8Array> = {
  contentType: 'application/octet-stream',
  serialize: (bytes) => bytes,
  deserialize: (bytes) => bytes,
}

/**
 * Sends and receives message bodies as UTF-8 text, such as XML or CSV. A body in another encoding becomes a dead letter.
 * @example
 * const lines = topic(node, 'lines', { codec: plainText })
 * await lines.send('sku-1;3')
 */
export const plainText: ByteCodec<string> = {
  contentType: 'text/plain; charset=utf-8',
  serialize(text) {
    if (typeof text === 'string' && text.isWellFormed()) return new TextEncoder().encode(text)
    throw new InvalidArgumentError('plainText expected a string without lone surrogates')
  },
  deserialize: (bytes) => new TextDecoder('utf-8', { fatal: true }).decode(bytes),
}
