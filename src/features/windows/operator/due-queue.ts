/**
 * A binary min-heap of due times, so that closing windows visits only the keys that have one to close.
 */
export interface DueQueue<Item> {
  /** `Infinity` if the queue is empty. */
  firstMs(): number
  push(dueMs: number, item: Item): void
  /** Removes the earliest item. The queue must not be empty. */
  pop(): Item
}

export function createDueQueue<Item>(): DueQueue<Item> {
  const times: number[] = []
  const items: Item[] = []
  const timeAt = (index: number): number => times[index] ?? Infinity

  function place(index: number, dueMs: number, item: Item): void {
    times[index] = dueMs
    items[index] = item
  }

  return {
    firstMs: () => timeAt(0),
    push(dueMs, item) {
      let index = times.length
      place(index, dueMs, item)
      while (index > 0) {
        const parent = (index - 1) >> 1
        if (timeAt(parent) <= dueMs) break
        place(index, timeAt(parent), items[parent] as Item)
        index = parent
      }
      place(index, dueMs, item)
    },
    pop() {
      const first = items[0] as Item
      const dueMs = times.pop() as number
      const item = items.pop() as Item
      if (times.length === 0) return first
      let index = 0
      for (let child = 1; child < times.length; child = 2 * index + 1) {
        if (timeAt(child + 1) < timeAt(child)) child += 1
        if (timeAt(child) >= dueMs) break
        place(index, timeAt(child), items[child] as Item)
        index = child
      }
      place(index, dueMs, item)
      return first
    },
  }
}
