/**
 * Jute, the encoding of ZooKeeper's protocol: big-endian numbers, and texts and lists after their length. A length of -1
 * stands for nothing.
 */
import { OutcomeUnknownError } from '../../../core/errors/errors.ts'

export class JuteWriter {
  private readonly parts: Buffer[] = []

  int(value: number): this {
    const part = Buffer.allocUnsafe(4)
    part.writeInt32BE(value)
    this.parts.push(part)
    return this
  }

  long(value: bigint): this {
    const part = Buffer.allocUnsafe(8)
    part.writeBigInt64BE(value)
    this.parts.push(part)
    return this
  }

  bool(value: boolean): this {
    this.parts.push(Buffer.from([value ? 1 : 0]))
    return this
  }

  bytes(value: Uint8Array): this {
    this.int(value.length).parts.push(Buffer.from(value))
    return this
  }

  text(value: string): this {
    return this.bytes(Buffer.from(value))
  }

  texts(values: readonly string[]): this {
    this.int(values.length)
    for (const value of values) this.text(value)
    return this
  }

  /** Returns the message with its length prefix. */
  frame(): Buffer {
    const length = this.parts.reduce((sum, part) => sum + part.length, 0)
    const head = Buffer.allocUnsafe(4)
    head.writeInt32BE(length)
    return Buffer.concat([head, ...this.parts])
  }
}

/** @throws {OutcomeUnknownError} the bytes end too early. The request that they answer may have been applied. */
export class JuteReader {
  private at = 0
  private readonly from: Buffer

  constructor(from: Buffer) {
    this.from = from
  }

  hasMore(): boolean {
    return this.at < this.from.length
  }

  int(): number {
    return this.take(4).readInt32BE()
  }

  long(): bigint {
    return this.take(8).readBigInt64BE()
  }

  bool(): boolean {
    return this.take(1)[0] === 1
  }

  bytes(): Buffer {
    const length = this.int()
    return length <= 0 ? Buffer.alloc(0) : this.take(length)
  }

  text(): string {
    return this.bytes().toString()
  }

  texts(): string[] {
    const length = Math.max(0, this.int())
    const texts: string[] = []
    while (texts.length < length) texts.push(this.text())
    return texts
  }

  private take(length: number): Buffer {
    const end = this.at + length
    if (end > this.from.length) throw new OutcomeUnknownError('ZooKeeper sent a truncated message')
    const taken = this.from.subarray(this.at, end)
    this.at = end
    return taken
  }
}
