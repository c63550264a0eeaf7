/** What the near tier needs of an eviction policy. */

export interface BoundedMap<Item> {
  readonly size: number
  get(key: string): Item | undefined
  /** An item of more than `bytesMax` is not kept, and removes the earlier item of its key. */
  set(key: string, item: Item, bytes?: number): void
  delete(key: string): void
  clear(): void
}

export interface MapLimits {
  readonly entriesMax: number
  readonly bytesMax?: number
}
