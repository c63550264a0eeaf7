/**
 * Reads Parquet's hybrid of run-length encoding and bit packing, a part at a time. Levels, dictionary indexes and booleans
 * are stored in it.
 *
 * Each run begins with a varint. If it is even, half of it is the number of times that the following value repeats. If it is
 * odd, the rest of its bits count groups of eight values, which are packed at `width` bits each, lowest bit first.
 */
import { readVarint } from './page-header.ts'

/** A class, because V8 reads its fields faster than the variables of a closure. */
export class RunReader {
  readonly bytes: Uint8Array
  /** The next run's header. */
  at = 0
  private readonly view: DataView
  private readonly width: number
  /** The values that are left in the current run. */
  private left = 0
  /** The value of a repeated run. It is unset in a packed run, whose next value begins at `packedAt` and `packedBit`. */
  private repeated: number | undefined
  private packedAt = 0
  private packedBit = 0

  /** @param packed the number of values, if the bytes are one packed run without a header. */
  constructor(bytes: Uint8Array, width: number, packed?: number) {
    if (width > 32) throw new Error(`a page has values of ${width} bits`)
    this.bytes = bytes
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
    this.width = width
    if (packed !== undefined) this.startPacked(packed)
  }

  /** Fills the array with the next values. */
  read(values: Int32Array): Int32Array {
    if (this.width === 0) return values.fill(0)
    for (let from = 0; from < values.length;) {
      while (this.left === 0) this.startRun()
      const to = Math.min(values.length, from + this.left)
      if (this.repeated === undefined) this.unpack(values, from, to)
      else values.fill(this.repeated, from, to)
      this.left -= to - from
      from = to
    }
    return values
  }

  /** Skips the next values if all of them are `value` and lie in one run, as the levels of a column without nulls do. */
  skipRepeated(value: number, count: number): boolean {
    if (this.width === 0) return value === 0
    while (this.left === 0) this.startRun()
    if (this.repeated !== value || this.left < count) return false
    this.left -= count
    return true
  }

  private startRun(): void {
    if (this.at >= this.bytes.length) throw new Error('a page has too few values')
    const header = readVarint(this)
    if (header % 2 === 1) {
      this.startPacked((header - 1) * 4)
      return
    }
    this.left = header / 2
    this.repeated = 0
    for (let shift = 0; shift < this.width; shift += 8)
      this.repeated |= this.view.getUint8(this.at++) << shift
  }

  /** A writer may omit the padding of the last run. */
  private startPacked(count: number): void {
    const stored = Math.floor((8 * Math.max(0, this.bytes.length - this.at)) / this.width)
    this.left = Math.min(count, stored)
    this.repeated = undefined
    this.packedAt = this.at
    this.packedBit = 0
    this.at += Math.ceil((count * this.width) / 8)
  }

  private unpack(values: Int32Array, from: number, to: number): void {
    const { view, width } = this
    const mask = width === 32 ? -1 : ~(-1 << width)
    // Before this position, one read of 32 bits has a whole value. Wider values and the last bytes take the slow path.
    const wordEnd = width > 25 ? 0 : this.bytes.length - 3
    let at = this.packedAt
    let bit = this.packedBit
    for (let index = from; index < to; index++) {
      values[index] = (at < wordEnd ? view.getInt32(at, true) >> bit : this.bitsAt(at, bit)) & mask
      bit += width
      at += bit >> 3
      bit &= 7
    }
    this.packedAt = at
    this.packedBit = bit
  }

  private bitsAt(at: number, bit: number): number {
    const bytes = this.bytes.subarray(at, at + 5)
    return Math.floor(bytes.reduceRight((value, byte) => value * 256 + byte, 0) / 2 ** bit) | 0
  }
}

/** Each level is a run of its own. */
export function encodeLevels(levels: Int32Array): Uint8Array {
  const bytes = new Uint8Array(2 * levels.length).fill(2)
  for (let index = 0; index < levels.length; index++) bytes[2 * index + 1] = levels[index] as number
  return bytes
}
