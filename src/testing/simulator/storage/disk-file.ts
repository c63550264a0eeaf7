/**
 * One simulated file: its content in the page cache, its durable content, and the unsynced writes that separate the two.
 */
import type { Draws } from '../seeded-random.ts'

export interface FileNode {
  read(position: number, length: number): Uint8Array
  write(position: number, bytes: Uint8Array): void
  truncate(sizeBytes: number): void
  sizeBytes(): number
  /** How often it was written or truncated. */
  changes(): number
  /** @returns whether there were unsynced writes. */
  sync(): boolean
  /**
   * Models a failed fsync. A random part of the unsynced writes becomes durable. The rest never will, although reads still
   * return it.
   */
  failSync(draws: Draws): void
  /** Keeps the durable content and a random part of the rest. `torn` allows partial sectors. */
  crash(draws: Draws, torn: boolean): void
  /**
   * Flips one bit of a sector, on disk and in the cache.
   * @returns `false` if it is not fully synced.
   */
  flip(sector: number, draws: Draws): boolean
}

/** A write, or a truncation to `sizeBytes`. */
type Change =
  { readonly position: number; readonly bytes: Uint8Array } | { readonly sizeBytes: number }

/** Bytes that grow by doubling. */
interface Content {
  bytes: Uint8Array
  size: number
}

export const sectorBytes = 512

export function createFileNode(): FileNode {
  const cached: Content = { bytes: new Uint8Array(0), size: 0 }
  const durable: Content = { bytes: new Uint8Array(0), size: 0 }
  let unsynced: Change[] = []
  let changes = 0

  function change(entry: Change): void {
    apply(cached, entry)
    unsynced.push(entry)
    changes += 1
  }

  return {
    read: (position, length) =>
      cached.bytes.slice(position, Math.max(position, Math.min(cached.size, position + length))),
    write: (position, bytes) => change({ position, bytes }),
    truncate: (sizeBytes) => change({ sizeBytes }),
    sizeBytes: () => cached.size,
    changes: () => changes,
    sync() {
      const wasDirty = unsynced.length > 0
      for (const entry of unsynced) apply(durable, entry)
      unsynced = []
      return wasDirty
    },
    failSync(draws) {
      for (const entry of drawSurvivors(unsynced, draws, false)) apply(durable, entry)
      unsynced = []
    },
    flip(sector, draws) {
      const start = sector * sectorBytes
      const length = Math.min(sectorBytes, durable.size - start)
      if (unsynced.length > 0 || length <= 0) return false
      const position = start + draws.below(length)
      const bit = 1 << draws.below(8)
      for (const { bytes } of [durable, cached]) bytes[position] = (bytes[position] ?? 0) ^ bit
      return true
    },
    crash(draws, torn) {
      for (const entry of drawSurvivors(unsynced, draws, torn)) apply(durable, entry)
      unsynced = []
      cached.bytes = durable.bytes.slice()
      cached.size = durable.size
    },
  }
}

/** Chooses the unsynced writes that reached the disk: a prefix, or a random set of sectors. */
function drawSurvivors(
  unsynced: readonly Change[],
  draws: Draws,
  torn: boolean,
): readonly Change[] {
  if (unsynced.length === 0) return []
  if (!torn && draws.happens(0.5)) return unsynced.slice(0, draws.below(unsynced.length + 1))
  return unsynced.flatMap((entry): readonly Change[] => {
    if (!('bytes' in entry)) return draws.happens(0.5) ? [entry] : []
    const kept = splitIntoSectors(entry.position, entry.bytes).filter(() => draws.happens(0.5))
    return torn ? kept.map((piece) => tear(piece, draws)) : kept
  })
}

type Write = { readonly position: number; readonly bytes: Uint8Array }

/** Models a power cut during a sector write, which stores only the first bytes. */
function tear({ position, bytes }: Write, draws: Draws): Write {
  return { position, bytes: bytes.subarray(0, draws.below(bytes.length + 1)) }
}

function splitIntoSectors(position: number, bytes: Uint8Array): Write[] {
  const pieces: Write[] = []
  for (let start = 0; start < bytes.length;) {
    const length = Math.min(sectorBytes - ((position + start) % sectorBytes), bytes.length - start)
    pieces.push({ position: position + start, bytes: bytes.subarray(start, start + length) })
    start += length
  }
  return pieces
}

function apply(content: Content, change: Change): void {
  if ('bytes' in change) {
    const end = change.position + change.bytes.length
    reserve(content, end)
    content.bytes.set(change.bytes, change.position)
    content.size = Math.max(content.size, end)
    return
  }
  reserve(content, change.sizeBytes)
  if (change.sizeBytes < content.size) content.bytes.fill(0, change.sizeBytes, content.size)
  content.size = change.sizeBytes
}

function reserve(content: Content, size: number): void {
  if (size <= content.bytes.length) return
  const grown = new Uint8Array(Math.max(size, content.bytes.length * 2, 256))
  grown.set(content.bytes)
  content.bytes = grown
}
