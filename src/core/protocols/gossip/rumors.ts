/**
 * Rumor mongering: news rides on other messages λ·log n times, and what was sent least often goes first.
 * It reaches nearly every member. Anti-entropy reaches the rest.
 */
interface Rumor<Item> {
  readonly key: string
  readonly item: Item
  readonly bytes: number
  sent: number
}

const lambda = 4

export class Rumors<Item> {
  /** Sorted: the last was sent least often. */
  private readonly queue: Rumor<Item>[] = []
  private readonly sizeMax: number

  /** @param sizeMax beyond it, the rumor that was sent most often is dropped. */
  constructor(sizeMax: number) {
    this.sizeMax = sizeMax
  }

  get size(): number {
    return this.queue.length
  }

  exceeds(availableBytes: number): boolean {
    let bytes = 0
    for (const rumor of this.queue) {
      bytes += rumor.bytes
      if (bytes > availableBytes) return true
    }
    return false
  }

  /** Replaces an older rumor with the same key. */
  add(key: string, item: Item, bytes: number): void {
    this.delete(key)
    this.queue.push({ key, item, bytes, sent: 0 })
    if (this.queue.length > this.sizeMax) this.queue.shift()
  }

  delete(key: string): void {
    const index = this.queue.findIndex((rumor) => rumor.key === key)
    if (index >= 0) this.queue.splice(index, 1)
  }

  /** @param countMin so many are taken even if they do not fit. */
  take(availableBytes: number, groupSize: number, countMin = 0): Item[] {
    const { queue } = this
    const items: Item[] = []
    if (queue.length === 0) return items
    let leftBytes = availableBytes
    for (let index = queue.length - 1; index >= 0; index--) {
      const rumor = queue[index] as Rumor<Item>
      leftBytes -= rumor.bytes
      if (leftBytes < 0 && items.length >= countMin) break
      items.push(rumor.item)
      rumor.sent += 1
    }
    if (items.length < queue.length) queue.sort((left, right) => right.sent - left.sent)
    const sentMax = lambda * Math.ceil(Math.log10(groupSize + 1))
    while (queue[0] !== undefined && queue[0].sent >= sentMax) queue.shift()
    return items
  }
}
