/**
 * A reliable FIFO channel over a network that loses, duplicates and reorders messages. It uses sequence numbers, cumulative
 * acknowledgements and go-back-N. It connects two incarnations, and does not survive a restart of either.
 *
 * One object is one end, and handles both directions. Items are numbered from 0. `#queue` has the unacknowledged items, so
 * `#queue[0]` has the number `#acknowledged`, and its first `#sent` items are in flight:
 *
 *   number   0 1 2 | 3 4       | 5 6        #acknowledged = 3, #sent = 2, #queue = items 3 to 6
 *            acked | in flight | unsent
 *
 * The receiver drops a segment that starts after a gap. If nothing new is acknowledged by `retryAtMs`, the sender sets `#sent`
 * to 0 and so sends again from item 3.
 *
 * An incarnation is one run of a process. Before any item is sent, an empty segment with `receiver: null` asks the other end
 * for its incarnation. Every item is thus addressed to one incarnation, and a restarted process can tell that it is not meant.
 */

export interface Segment<Item> {
  readonly sender: string
  /** The incarnation of the other end, as the sender knows it. While it is `null`, segments carry no items. */
  readonly receiver: string | null
  /** The number of the first of `items`. */
  readonly first: number
  readonly items: readonly Item[]
  /** How many items the sender has received. */
  readonly received: number
}

/** The limits of unacknowledged data. */
const itemsMax = 10_000
const charactersMax = 16_000_000
/** The limit of data in flight. A single item may be larger. */
const windowCharacters = 256_000
const retryMsMin = 200
const retryMsMax = 2_000

export class FifoChannel<Item> {
  /** When `take` retransmits. It is infinite while no timer runs, and `take` starts the timer if anything is unacknowledged. */
  retryAtMs: number = Number.POSITIVE_INFINITY
  readonly #own: string
  #other: string | null = null
  readonly #queue: { readonly item: Item; readonly characters: number }[] = []
  #characters = 0
  #acknowledged = 0
  /** How many of the queue are under way, and their size. */
  #sent = 0
  #sentCharacters = 0
  #received = 0
  #owesReply = false
  #retryMs = retryMsMin

  constructor(incarnation: string) {
    this.#own = incarnation
  }

  /** The incarnation at the other end. */
  get other(): string | null {
    return this.#other
  }

  /** All is acknowledged. */
  get isEmpty(): boolean {
    return this.#queue.length === 0
  }

  get unacknowledged(): readonly Item[] {
    return this.#queue.map(({ item }) => item)
  }

  get isFull(): boolean {
    return this.#queue.length >= itemsMax || this.#characters >= charactersMax
  }

  /** The limit for a snapshot's markers and reports. It is twice that of messages, so that a busy sender cannot keep them out. */
  get isOverfull(): boolean {
    return this.#queue.length >= 2 * itemsMax || this.#characters >= 2 * charactersMax
  }

  push(item: Item, characters: number): void {
    this.#queue.push({ item, characters })
    this.#characters += characters
  }

  /** Whether either end has restarted. */
  isOtherIncarnation({ sender, receiver }: Segment<Item>): boolean {
    return (this.#other ?? sender) !== sender || (receiver ?? this.#own) !== this.#own
  }

  /** The caller must first rule out `isOtherIncarnation`. @returns the items that are next in order, without duplicates. */
  receive({ sender, receiver, first, items, received }: Segment<Item>): readonly Item[] {
    this.#other = sender
    this.#owesReply ||= items.length > 0 || receiver === null
    if (received > this.#acknowledged) this.#acknowledge(received)
    if (first > this.#received) return []
    const fresh = items.slice(this.#received - first)
    this.#received += fresh.length
    return fresh
  }

  /** The segment to send now, if there is one. */
  take(nowMs: number): Segment<Item> | undefined {
    if (nowMs >= this.retryAtMs) {
      this.#sent = this.#sentCharacters = 0
      this.#retryMs = Math.min(retryMsMax, 2 * this.#retryMs)
      this.retryAtMs = Number.POSITIVE_INFINITY
    }
    const beginsWaiting = this.#queue.length > 0 && this.retryAtMs === Number.POSITIVE_INFINITY
    if (beginsWaiting) this.retryAtMs = nowMs + this.#retryMs
    const first = this.#acknowledged + this.#sent
    const items = this.#other === null ? [] : this.#unsent()
    // The handshake is sent whenever the timer starts, so it is repeated with the same backoff as items.
    const needsHandshake = beginsWaiting && this.#other === null
    if (items.length === 0 && !needsHandshake && !this.#owesReply) return undefined
    this.#owesReply = false
    return { sender: this.#own, receiver: this.#other, first, items, received: this.#received }
  }

  #unsent(): Item[] {
    const items: Item[] = []
    while (this.#sentCharacters < windowCharacters) {
      const next = this.#queue[this.#sent]
      if (next === undefined) break
      items.push(next.item)
      this.#sent++
      this.#sentCharacters += next.characters
    }
    return items
  }

  #acknowledge(received: number): void {
    const done = this.#queue.splice(0, received - this.#acknowledged)
    const characters = done.reduce((sum, entry) => sum + entry.characters, 0)
    this.#acknowledged = received
    this.#characters -= characters
    this.#sent = Math.max(0, this.#sent - done.length)
    this.#sentCharacters = Math.max(0, this.#sentCharacters - characters)
    this.#retryMs = retryMsMin
    this.retryAtMs = Number.POSITIVE_INFINITY
  }
}
