/**
 * Decoders for the compression of record batches, in the forms that Kafka's producers and brokers write.
 */
import { zstdDecompressSync } from 'node:zlib'
import { decodeLz4Frame } from './lz4-frame.ts'

export type Decoder = (compressed: Buffer) => Buffer
export type Decoders = Readonly<Record<'snappy' | 'lz4' | 'zstd', Decoder>>

/** snappy-java writes this, two version numbers, and then blocks with their lengths. Other clients write one bare block. */
const snappyJavaMagic = Buffer.from('\x82SNAPPY\0', 'latin1')
const snappyJavaHeadBytes = 16

function* snappyBlocks(data: Buffer): Iterable<Buffer> {
  const isHeadAt = (at: number): boolean => snappyJavaMagic.equals(data.subarray(at, at + 8))
  if (!isHeadAt(0)) return yield data
  for (let at = 0; at < data.length;) {
    if (isHeadAt(at)) {
      at += snappyJavaHeadBytes
      continue
    }
    const end = at + 4 + data.readUInt32BE(at)
    if (end > data.length) throw new RangeError('a Snappy block is cut off')
    yield data.subarray(at + 4, end)
    at = end
  }
}

/** A block begins with its decoded length, as a varint. */
function snappyLength(block: Buffer): number {
  let length = 0
  for (const [index, byte] of block.subarray(0, 5).entries()) {
    length += (byte & 0x7f) * 128 ** index
    // Three bytes decode to 64 at most.
    if (byte < 0x80 && length <= block.length * 22) return length
    if (byte < 0x80) break
  }
  throw new RangeError('a Snappy block has no valid length')
}

export async function loadDecoders(): Promise<Decoders> {
  const { snappyUncompressor } = await import('hysnappy')
  let uncompress: ReturnType<typeof snappyUncompressor> | undefined
  return {
    snappy(data) {
      const decode = uncompress ?? snappyUncompressor()
      uncompress = decode
      return Buffer.concat(
        Array.from(snappyBlocks(data), (block) => decode(block, snappyLength(block))),
      )
    },
    lz4: decodeLz4Frame,
    // Deno decodes only the first frame, and must not drop the others silently.
    zstd: (data) => zstdDecompressSync(data, { rejectGarbageAfterEnd: true }),
  }
}
