/**
 * A map for entries that come and go with every call, kept in the garbage collector's young generation.
 *
 * V8 rebuilds the table of a `Map` after some deletions, in the generation of the old table, and leaves the old one's
 * entries in place. In a long-lived map those keep finished calls alive until the next full collection, and each young
 * collection copies them. So this map moves to a new one now and then, at a constant cost for each entry.
 */
const additionsMin = 256

export class CallTable<Key, Value = Key> {
  #entries = new Map<Key, Value>()
  #additions = 0

  get size(): number {
    return this.#entries.size
  }

  get(key: Key): Value | undefined {
    return this.#entries.get(key)
  }

  set(key: Key, value: Value): void {
    if (++this.#additions > additionsMin + 8 * this.#entries.size) {
      this.#entries = new Map(this.#entries)
      this.#additions = 0
    }
    this.#entries.set(key, value)
  }

  delete(key: Key): boolean {
    return this.#entries.delete(key)
  }

  /** A copy, oldest first. */
  values(): Value[] {
    return [...this.#entries.values()]
  }

  clear(): void {
    this.#entries = new Map()
  }
}
