/** A doubly linked list from the oldest slot to the newest. Slots hold their own links, so a move allocates nothing. */

export interface Slot<Item> {
  readonly key: string
  /** `undefined` after its eviction. */
  item: Item | undefined
  bytes: number
  /** The number of its last access. */
  usedAt: number
  list: RecencyList<Item> | undefined
  older: Slot<Item> | undefined
  newer: Slot<Item> | undefined
}

export function createSlot<Item>(key: string): Slot<Item> {
  return {
    key,
    item: undefined,
    bytes: 0,
    usedAt: 0,
    list: undefined,
    older: undefined,
    newer: undefined,
  }
}

export class RecencyList<Item> {
  size = 0
  oldest: Slot<Item> | undefined
  private newest: Slot<Item> | undefined

  /** Moves the slot to the newest end, from whichever list has it. */
  push(slot: Slot<Item>): void {
    if (slot === this.newest) return
    slot.list?.remove(slot)
    slot.list = this
    slot.older = this.newest
    if (this.newest) this.newest.newer = slot
    else this.oldest = slot
    this.newest = slot
    this.size += 1
  }

  remove(slot: Slot<Item>): void {
    const { older, newer } = slot
    if (older) older.newer = newer
    else this.oldest = newer
    if (newer) newer.older = older
    else this.newest = older
    slot.list = undefined
    slot.older = undefined
    slot.newer = undefined
    this.size -= 1
  }

  clear(): void {
    this.size = 0
    this.oldest = undefined
    this.newest = undefined
  }
}
