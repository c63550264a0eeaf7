/**
 * When each id of a time window was seen. A window can hold millions, so an id is kept as a 96-bit hash in an
 * open-addressing table: 20 bytes a slot, outside the JavaScript heap. The hash is a stored format.
 */

export interface IdTimes {
  /** @returns the time of the id, if that is within the window of `atMs`. */
  get(id: string, atMs: number): number | undefined
  set(id: string, atMs: number): void
  /** Counts the ids within the window of `atMs`. */
  count(atMs: number): number
  /** Encodes the ids within the window of `atMs`, divided by their hash. */
  split(parts: number, atMs: number): readonly Uint8Array[]
  /** The index of the part in which `split` puts this id. */
  partOf(id: string, parts: number): number
  /** Adds the ids of one part. */
  merge(part: Uint8Array): void
}

const slotsMin = 64
/** Three words of the hash and the time, little-endian. */
const slotBytes = 20

const partOfHash = (second: number, parts: number): number => (second >>> 0) % parts

export function createIdTimes(windowMs: number): IdTimes {
  /** Three words for each slot. The first is 0 only in a free slot. */
  let hashes = new Int32Array(3 * slotsMin)
  let times = new Float64Array(slotsMin)
  let used = 0
  let rebuiltMs = Number.NEGATIVE_INFINITY
  // The hash of the last id: `set` follows `get`.
  let hashed: string | undefined
  let a = 0
  let b = 0
  let c = 0

  function slotOf(id: string): number {
    if (id === hashed) return find(a, b, c)
    a = 0x811c9dc5 | 0
    b = 0x9e3779b9 | 0
    c = id.length
    for (let index = 0; index < id.length; index++) {
      const code = id.charCodeAt(index)
      a = Math.imul(a ^ code, 0xcc9e2d51)
      a ^= a >>> 15
      b = Math.imul(b ^ code, 0x85ebca6b)
      b ^= b >>> 13
      c = Math.imul(c ^ code, 0xc2b2ae35)
      c ^= c >>> 16
    }
    a ||= 1
    hashed = id
    return find(a, b, c)
  }

  /** The slot that has this hash, or the free one where it belongs. */
  function find(first: number, second: number, third: number): number {
    const mask = times.length - 1
    for (let slot = (first ^ third) & mask; ; slot = (slot + 1) & mask) {
      const word = hashes[3 * slot]
      if (word === 0) return slot
      if (word === first && hashes[3 * slot + 1] === second && hashes[3 * slot + 2] === third)
        return slot
    }
  }

  function put(slot: number, first: number, second: number, third: number, atMs: number): void {
    if (hashes[3 * slot] === 0) used += 1
    hashes[3 * slot] = first
    hashes[3 * slot + 1] = second
    hashes[3 * slot + 2] = third
    times[slot] = atMs
  }

  const isLive = (slot: number, nowMs: number): boolean =>
    hashes[3 * slot] !== 0 && nowMs - (times[slot] ?? 0) <= windowMs

  function count(nowMs: number): number {
    let live = 0
    for (let slot = 0; slot < times.length; slot++) if (isLive(slot, nowMs)) live += 1
    return live
  }

  function encode(slots: readonly number[]): Uint8Array {
    const view = new DataView(new ArrayBuffer(slotBytes * slots.length))
    for (const [index, slot] of slots.entries()) {
      const at = slotBytes * index
      for (let word = 0; word < 3; word++)
        view.setInt32(at + 4 * word, hashes[3 * slot + word] ?? 0, true)
      view.setFloat64(at + 12, times[slot] ?? 0, true)
    }
    return new Uint8Array(view.buffer)
  }

  /** Drops what has left the window, and makes room for as many again. */
  function rebuild(nowMs: number, added = 0): void {
    const oldHashes = hashes
    const oldTimes = times
    const isKept = (slot: number): boolean =>
      oldHashes[3 * slot] !== 0 && nowMs - (oldTimes[slot] ?? 0) <= windowMs
    const slots = Math.max(slotsMin, 2 ** Math.ceil(Math.log2(2 * (count(nowMs) + added))))
    hashes = new Int32Array(3 * slots)
    times = new Float64Array(slots)
    used = 0
    rebuiltMs = nowMs
    for (let slot = 0; slot < oldTimes.length; slot++) {
      if (!isKept(slot)) continue
      const first = oldHashes[3 * slot] ?? 0
      const second = oldHashes[3 * slot + 1] ?? 0
      const third = oldHashes[3 * slot + 2] ?? 0
      put(find(first, second, third), first, second, third, oldTimes[slot] ?? 0)
    }
  }

  return {
    get(id, atMs) {
      const slot = slotOf(id)
      const seenMs = times[slot] ?? 0
      return hashes[3 * slot] !== 0 && Math.abs(atMs - seenMs) <= windowMs ? seenMs : undefined
    },
    set(id, atMs) {
      if (used >= 0.75 * times.length || atMs - rebuiltMs > windowMs) rebuild(atMs)
      const slot = slotOf(id)
      put(slot, a, b, c, atMs)
    },
    count,
    split(parts, atMs) {
      const slots = Array.from({ length: parts }, (): number[] => [])
      for (let slot = 0; slot < times.length; slot++)
        if (isLive(slot, atMs)) slots[partOfHash(hashes[3 * slot + 1] ?? 0, parts)]?.push(slot)
      return slots.map(encode)
    },
    partOf(id, parts) {
      slotOf(id)
      return partOfHash(b, parts)
    },
    merge({ buffer, byteOffset, byteLength }) {
      const added = byteLength / slotBytes
      if (used + added >= 0.75 * times.length) rebuild(rebuiltMs, added)
      const view = new DataView(buffer, byteOffset, byteLength)
      for (let at = 0; at < byteLength; at += slotBytes) {
        const first = view.getInt32(at, true)
        const second = view.getInt32(at + 4, true)
        const third = view.getInt32(at + 8, true)
        put(find(first, second, third), first, second, third, view.getFloat64(at + 12, true))
      }
    },
  }
}
