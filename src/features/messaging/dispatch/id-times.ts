/**
 * When each id of a time window was seen. A window can hold millions, so an id is kept as a 96-bit hash in an
 * open-addressing table: 20 bytes a slot, outside the JavaScript heap. The hash is a stored format.
 *
 * Slots are found by linear probing, and their number is a power of two. None is freed singly, which would break a chain of
 * probes: ids that have left the window stay until the table is rebuilt.
 */

const slotsMin = 64
const loadMax = 0.75
/** Three words of the hash and the time, little-endian. */
const slotBytes = 20

const partOfHash = (second: number, parts: number): number => (second >>> 0) % parts

export class IdTimes {
  readonly #windowMs: number
  /** Three words for each slot. The first is 0 only in a free slot. */
  #hashes = new Int32Array(3 * slotsMin)
  #times = new Float64Array(slotsMin)
  #used = 0
  #rebuiltMs = Number.NEGATIVE_INFINITY
  /** The last id that was hashed, and its hash: `set` follows `get`. */
  #hashedId: string | undefined
  #first = 0
  #second = 0
  #third = 0

  constructor(windowMs: number) {
    this.#windowMs = windowMs
  }

  /** @returns the time of the id, if that is within the window of `atMs`. */
  get(id: string, atMs: number): number | undefined {
    const slot = this.#slotOf(id)
    const seenMs = this.#times[slot] ?? 0
    const isUsed = this.#hashes[3 * slot] !== 0
    return isUsed && Math.abs(atMs - seenMs) <= this.#windowMs ? seenMs : undefined
  }

  set(id: string, atMs: number): void {
    const isCrowded = this.#used >= loadMax * this.#times.length
    if (isCrowded || atMs - this.#rebuiltMs > this.#windowMs) this.#rebuild(atMs)
    const slot = this.#slotOf(id)
    this.#put(slot, this.#first, this.#second, this.#third, atMs)
  }

  /** Counts the ids within the window of `nowMs`. */
  count(nowMs: number): number {
    let live = 0
    for (let slot = 0; slot < this.#times.length; slot++) if (this.#isLive(slot, nowMs)) live += 1
    return live
  }

  /** Encodes the ids within the window of `atMs`, divided by their hash. */
  split(parts: number, atMs: number): readonly Uint8Array[] {
    const slots = Array.from({ length: parts }, (): number[] => [])
    for (let slot = 0; slot < this.#times.length; slot++)
      if (this.#isLive(slot, atMs))
        slots[partOfHash(this.#hashes[3 * slot + 1] ?? 0, parts)]?.push(slot)
    return slots.map((ofPart) => this.#encode(ofPart))
  }

  /** The index of the part in which `split` puts this id. */
  partOf(id: string, parts: number): number {
    this.#hash(id)
    return partOfHash(this.#second, parts)
  }

  /** Adds the ids of one part. */
  merge({ buffer, byteOffset, byteLength }: Uint8Array): void {
    const added = byteLength / slotBytes
    if (this.#used + added >= loadMax * this.#times.length) this.#rebuild(this.#rebuiltMs, added)
    const view = new DataView(buffer, byteOffset, byteLength)
    for (let at = 0; at < byteLength; at += slotBytes) {
      const first = view.getInt32(at, true)
      const second = view.getInt32(at + 4, true)
      const third = view.getInt32(at + 8, true)
      this.#put(
        this.#find(first, second, third),
        first,
        second,
        third,
        view.getFloat64(at + 12, true),
      )
    }
  }

  #slotOf(id: string): number {
    if (id !== this.#hashedId) this.#hash(id)
    return this.#find(this.#first, this.#second, this.#third)
  }

  #hash(id: string): void {
    let first = 0x811c9dc5 | 0
    let second = 0x9e3779b9 | 0
    let third = id.length
    for (let index = 0; index < id.length; index++) {
      const code = id.charCodeAt(index)
      first = Math.imul(first ^ code, 0xcc9e2d51)
      first ^= first >>> 15
      second = Math.imul(second ^ code, 0x85ebca6b)
      second ^= second >>> 13
      third = Math.imul(third ^ code, 0xc2b2ae35)
      third ^= third >>> 16
    }
    this.#hashedId = id
    this.#first = first || 1
    this.#second = second
    this.#third = third
  }

  /** The slot that has this hash, or the free one where it belongs. */
  #find(first: number, second: number, third: number): number {
    const mask = this.#times.length - 1
    for (let slot = (first ^ third) & mask; ; slot = (slot + 1) & mask) {
      const word = this.#hashes[3 * slot]
      if (word === 0) return slot
      if (
        word === first &&
        this.#hashes[3 * slot + 1] === second &&
        this.#hashes[3 * slot + 2] === third
      )
        return slot
    }
  }

  #put(slot: number, first: number, second: number, third: number, atMs: number): void {
    if (this.#hashes[3 * slot] === 0) this.#used += 1
    this.#hashes[3 * slot] = first
    this.#hashes[3 * slot + 1] = second
    this.#hashes[3 * slot + 2] = third
    this.#times[slot] = atMs
  }

  #isLive(slot: number, nowMs: number): boolean {
    return this.#hashes[3 * slot] !== 0 && nowMs - (this.#times[slot] ?? 0) <= this.#windowMs
  }

  #encode(slots: readonly number[]): Uint8Array {
    const view = new DataView(new ArrayBuffer(slotBytes * slots.length))
    for (const [index, slot] of slots.entries()) {
      const at = slotBytes * index
      for (let word = 0; word < 3; word++)
        view.setInt32(at + 4 * word, this.#hashes[3 * slot + word] ?? 0, true)
      view.setFloat64(at + 12, this.#times[slot] ?? 0, true)
    }
    return new Uint8Array(view.buffer)
  }

  /** Drops what has left the window, and makes room for as many again. */
  #rebuild(nowMs: number, added = 0): void {
    const oldHashes = this.#hashes
    const oldTimes = this.#times
    const isKept = (slot: number): boolean =>
      oldHashes[3 * slot] !== 0 && nowMs - (oldTimes[slot] ?? 0) <= this.#windowMs
    const slots = Math.max(slotsMin, 2 ** Math.ceil(Math.log2(2 * (this.count(nowMs) + added))))
    this.#hashes = new Int32Array(3 * slots)
    this.#times = new Float64Array(slots)
    this.#used = 0
    this.#rebuiltMs = nowMs
    for (let slot = 0; slot < oldTimes.length; slot++) {
      if (!isKept(slot)) continue
      const first = oldHashes[3 * slot] ?? 0
      const second = oldHashes[3 * slot + 1] ?? 0
      const third = oldHashes[3 * slot + 2] ?? 0
      this.#put(this.#find(first, second, third), first, second, third, oldTimes[slot] ?? 0)
    }
  }
}
