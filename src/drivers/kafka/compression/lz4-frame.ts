/**
 * Decodes one LZ4 frame. Its checksums are skipped: the broker has checked the CRC of the whole batch.
 */

const magic = 0x184d2204
const flags = { blockChecksum: 0x10, contentSize: 0x08, dictionary: 0x01 }
const isStoredBit = 0x80000000
const matchLengthMin = 4

/** @throws {RangeError} the frame is damaged. */
export function decodeLz4Frame(frame: Buffer): Buffer {
  const frameFlags = frame.readUInt8(4)
  if (frame.readUInt32LE(0) !== magic || frameFlags & flags.dictionary)
    throw new RangeError('a batch is not an LZ4 frame without a dictionary')
  let output = Buffer.allocUnsafe(frame.length * 4)
  let size = 0
  let at = 7 + (frameFlags & flags.contentSize ? 8 : 0)

  function reserve(length: number): void {
    if (size + length > output.length) output = Buffer.concat([output], (size + length) * 2)
  }
  function copyLiterals(length: number, end: number): void {
    if (at + length > end) throw new RangeError('an LZ4 block is cut off')
    reserve(length)
    size += frame.copy(output, size, at, at + length)
    at += length
  }
  /** Four bits of a token, continued in further bytes if they are all set. */
  function readLength(bits: number): number {
    let length = bits
    for (let more = bits === 15 ? 255 : 0; more === 255; length += more)
      more = frame.readUInt8(at++)
    return length
  }
  function decodeBlock(end: number): void {
    while (at < end) {
      const token = frame.readUInt8(at++)
      copyLiterals(readLength(token >> 4), end)
      if (at === end) return
      const distance = frame.readUInt16LE(at)
      at += 2
      if (distance === 0 || distance > size)
        throw new RangeError('an LZ4 match lies outside the data')
      const length = readLength(token & 15) + matchLengthMin
      reserve(length)
      // Byte by byte: a match may overlap what it produces.
      for (const stop = size + length; size < stop; size++)
        output[size] = output[size - distance] as number
    }
  }

  for (let head = frame.readUInt32LE(at); head !== 0; head = frame.readUInt32LE(at)) {
    at += 4
    const length = head & ~isStoredBit
    if (at + length > frame.length) throw new RangeError('an LZ4 frame is cut off')
    if (head & isStoredBit) copyLiterals(length, frame.length)
    else decodeBlock(at + length)
    if (frameFlags & flags.blockChecksum) at += 4
  }
  return output.subarray(0, size)
}
