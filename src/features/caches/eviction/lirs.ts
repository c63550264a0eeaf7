/**
 * The policy behind `lfu`: LIRS (Jiang and Zhang, SIGMETRICS 2002) with the adaptive partition of DLIRS (C. Li, SYSTOR 2018).
 *
 * A key is hot if it was used twice since the last use of the oldest hot key. All others are cold and are evicted first, so a
 * scan or a loop does not displace the hot keys. An evicted key is remembered as a ghost, without its value.
 *
 * The share of cold keys adapts. A miss on a ghost raises it, because more room for new keys would have made that a hit. A hit
 * on a demoted key lowers it. Where only recency counts, the policy thus becomes LRU.
 *
 * Access numbers replace the stack of the papers: a key is in the stack if it was used after the oldest hot key.
 */
import type { BoundedMap, MapLimits } from './bounded-map.ts'
import { createSlot, RecencyList, type Slot } from './recency-list.ts'

const coldShareMin = 0.01
/** The `usedAt` of a cold key that was hot. It precedes every access. */
const demoted = -1

export class LirsMap<Item> implements BoundedMap<Item> {
  private readonly slots = new Map<string, Slot<Item>>()
  private readonly hot = new RecencyList<Item>()
  private readonly cold = new RecencyList<Item>()
  private readonly ghosts = new RecencyList<Item>()
  private readonly entriesMax: number
  private readonly bytesMax: number
  private readonly onEvict: () => void
  private bytes = 0
  private accesses = 0
  private demotedCount = 0
  private coldShare = coldShareMin

  constructor(limits: MapLimits, onEvict: () => void) {
    this.entriesMax = limits.entriesMax
    this.bytesMax = limits.bytesMax ?? Number.POSITIVE_INFINITY
    this.onEvict = onEvict
  }

  get size(): number {
    return this.hot.size + this.cold.size
  }

  get(key: string): Item | undefined {
    const slot = this.slots.get(key)
    if (slot?.item === undefined) return undefined
    if (slot.list === this.hot) {
      this.use(slot, this.hot)
      return slot.item
    }
    if (slot.usedAt === demoted) {
      this.adapt(-Math.max(1, this.ghosts.size / this.demotedCount))
      this.demotedCount -= 1
    }
    this.place(slot)
    return slot.item
  }

  set(key: string, item: Item, bytes = 1): void {
    if (bytes > this.bytesMax) {
      this.delete(key)
      return
    }
    const slot = this.slots.get(key) ?? createSlot<Item>(key)
    this.bytes += bytes - slot.bytes
    slot.bytes = bytes
    slot.item = item
    if (slot.list === this.hot || slot.list === this.cold) {
      this.evictDownTo(this.entriesMax)
      return
    }
    if (slot.list === this.ghosts) {
      if (this.isRecent(slot)) this.adapt(Math.max(1, this.demotedCount / this.ghosts.size))
      this.ghosts.remove(slot)
    }
    this.evictDownTo(this.entriesMax - 1)
    this.slots.set(key, slot)
    this.place(slot)
  }

  delete(key: string): void {
    const slot = this.slots.get(key)
    if (slot === undefined) return
    if (slot.usedAt === demoted) this.demotedCount -= 1
    this.bytes -= slot.bytes
    slot.list?.remove(slot)
    this.slots.delete(key)
  }

  clear(): void {
    for (const part of [this.slots, this.hot, this.cold, this.ghosts]) part.clear()
    this.bytes = 0
    this.demotedCount = 0
  }

  /** How many entries of the present mean size fit. */
  private capacity(): number {
    const meanBytes = this.bytes / Math.max(1, this.size)
    return Math.max(2, Math.min(this.entriesMax, this.bytesMax / meanBytes))
  }

  private isRecent(slot: Slot<Item>): boolean {
    return slot.usedAt > (this.hot.oldest?.usedAt ?? 0)
  }

  private adapt(coldEntries: number): void {
    const share = this.coldShare + coldEntries / this.capacity()
    this.coldShare = Math.min(1, Math.max(coldShareMin, share))
  }

  private use(slot: Slot<Item>, list: RecencyList<Item>): void {
    this.accesses += 1
    slot.usedAt = this.accesses
    list.push(slot)
  }

  /** Records an access to a key that is not hot. */
  private place(slot: Slot<Item>): void {
    const { hot, cold } = this
    const hotMax = Math.max(1, Math.floor(this.capacity() * (1 - this.coldShare)))
    this.use(slot, hot.size < hotMax || this.isRecent(slot) ? hot : cold)
    while (hot.oldest && hot.size > hotMax) {
      hot.oldest.usedAt = demoted
      this.demotedCount += 1
      cold.push(hot.oldest)
    }
  }

  private evictDownTo(entries: number): void {
    const { hot, cold, ghosts } = this
    while (this.size > entries || this.bytes > this.bytesMax) {
      const victim = (cold.oldest ?? hot.oldest) as Slot<Item>
      this.bytes -= victim.bytes
      victim.bytes = 0
      victim.item = undefined
      if (this.isRecent(victim)) ghosts.push(victim)
      else this.delete(victim.key)
      this.onEvict()
    }
    while (ghosts.oldest && (ghosts.size > this.size || !this.isRecent(ghosts.oldest))) {
      this.delete(ghosts.oldest.key)
    }
  }
}
