/**
 * Frame boundaries in one direction of a WebSocket (RFC 6455, section 5.2). A proxy may insert a Close frame only between
 * two frames. It keeps at most one frame header, whatever the frames claim.
 */

/** An unmasked Close frame with the status 1001, "going away". */
export const goingAwayFrame: Uint8Array = Uint8Array.of(0x88, 2, 0x03, 0xe9)

export class FrameBoundaries {
  readonly #header: number[] = []
  #payloadLeft = 0
  /** A Close frame has begun. */
  hasClosed = false

  get isBetweenFrames(): boolean {
    return this.#header.length === 0 && this.#payloadLeft === 0
  }

  /** @returns the number of bytes that it has read: all, or with `stopsAtBoundary` those of the current frame. */
  read(chunk: Uint8Array, stopsAtBoundary: boolean): number {
    let offset = 0
    while (offset < chunk.length && !(stopsAtBoundary && this.isBetweenFrames)) {
      const skipped = Math.min(this.#payloadLeft, chunk.length - offset)
      if (skipped === 0) this.#readHeader(chunk[offset++] ?? 0)
      else this.#payloadLeft -= skipped
      offset += skipped
    }
    return offset
  }

  #readHeader(byte: number): void {
    const header = this.#header
    header.push(byte)
    const [first = 0, second] = header
    if (second === undefined) return
    const short = second & 0x7f
    const lengthBytes = short === 127 ? 8 : short === 126 ? 2 : 0
    if (header.length < 2 + lengthBytes + (second & 0x80 ? 4 : 0)) return
    const long = header.slice(2, 2 + lengthBytes).reduce((sum, digit) => sum * 256 + digit, 0)
    this.#payloadLeft = lengthBytes === 0 ? short : long
    this.hasClosed ||= (first & 0x0f) === 8
    header.length = 0
  }
}
