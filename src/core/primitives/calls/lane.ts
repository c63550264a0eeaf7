/**
 * The state of a `FairQueue`. A lane has the calls of one key: those that wait, in the order of their arrival, and how long recent
 * ones took. A tier has the lanes of one priority.
 */
import { BackendLimit } from './backend-limit.ts'

export interface CallRequest {
  /** Calls compete by key: a procedure, a host or a tenant. */
  readonly key?: string | undefined
  /** When the caller needs the result, on the monotonic clock. */
  readonly deadlineMs?: number | undefined
  /** The memory that it holds while it waits. */
  readonly bytes?: number | undefined
  /** It goes before all ordinary calls, and displaces one in a full queue. */
  readonly isUrgent?: boolean | undefined
}

/** A call's place in the queue, and then its slot. Only the queue writes to it. */
export class Ticket<Item> {
  readonly item: Item
  readonly lane: Lane<Item>
  readonly arrivedMs: number
  deadlineMs: number
  bytes: number
  state: 'waiting' | 'running' | 'ended' = 'ended'
  /** When it entered its state. */
  sinceMs: number
  /** Its key was slow when it started. */
  isSlow = false
  /** The running calls of its key, with itself. */
  runningAtStart = 0
  older: Ticket<Item> | undefined
  newer: Ticket<Item> | undefined

  constructor(item: Item, lane: Lane<Item>, request: CallRequest, nowMs: number) {
    this.item = item
    this.lane = lane
    this.deadlineMs = request.deadlineMs ?? Number.POSITIVE_INFINITY
    this.bytes = request.bytes ?? 0
    this.arrivedMs = nowMs
    this.sinceMs = nowMs
  }
}

/** Fewer samples, such as the first calls on a new connection, would refuse a burst that can be served. */
const samplesMin = 8
/** For the same reason, only a backlog of this age is judged by its length. */
export const standingAfterMs: number = 100

export class Lane<Item> {
  readonly key: string
  readonly isUrgent: boolean
  readonly backend: BackendLimit | undefined
  running = 0
  waiting = 0
  waitingBytes = 0
  oldest: Ticket<Item> | undefined
  newest: Ticket<Item> | undefined
  /** Not all waiters can be served in time. It lasts until none waits. */
  isNewestFirst = false
  lastTookMs = 0
  meanMs = 0
  #deviationMs = 0
  #samples = 0
  #backlogSinceMs = 0
  /** The latest start of a call that has ended. Calls from before a backlog may have caused it, as with a slow first connection. */
  #lastStartMs = 0

  constructor(key: string, isUrgent: boolean, backend: BackendLimit | undefined) {
    this.key = key
    this.isUrgent = isUrgent
    this.backend = backend
  }

  get lastInLine(): Ticket<Item> | undefined {
    return this.isNewestFirst ? this.oldest : this.newest
  }

  add(ticket: Ticket<Item>): void {
    ticket.older = this.newest
    if (this.newest === undefined) {
      this.oldest = ticket
      this.#backlogSinceMs = ticket.sinceMs
    } else this.newest.newer = ticket
    this.newest = ticket
    this.waiting += 1
    this.waitingBytes += ticket.bytes
  }

  remove(ticket: Ticket<Item>): void {
    const { older, newer } = ticket
    if (older === undefined) this.oldest = newer
    else older.newer = newer
    if (newer === undefined) this.newest = older
    else newer.older = older
    ticket.older = undefined
    ticket.newer = undefined
    this.waiting -= 1
    this.waitingBytes -= ticket.bytes
    if (this.waiting === 0) this.isNewestFirst = false
  }

  /** Keeps a moving mean and deviation, as TCP does for round trips. They span several calls of each slot, so that one straggler moves them little. */
  record(startMs: number, tookMs: number): void {
    this.#lastStartMs = Math.max(this.#lastStartMs, startMs)
    this.lastTookMs = tookMs
    this.#samples += 1
    const weight = 1 / Math.min(this.#samples, Math.max(samplesMin, 4 * this.running))
    if (this.#samples > 1) {
      this.#deviationMs += (Math.abs(tookMs - this.meanMs) - this.#deviationMs) * weight
    }
    this.meanMs += (tookMs - this.meanMs) * weight
  }

  /** The mean says nothing while it still has the times of an outage that is over. */
  get #hasEstimate(): boolean {
    return this.#samples >= samplesMin && this.meanMs <= 8 * this.lastTookMs
  }

  /** The deadline, or the earlier time at which its caller is likely to leave. */
  dueMs({ arrivedMs, deadlineMs }: Ticket<Item>): number {
    if (this.backend === undefined) return deadlineMs
    return Math.min(deadlineMs, arrivedMs + this.backend.patienceMs)
  }

  /**
   * The time that a call should have left when it starts. The margin is for the way of its reply, and for variation. It leaves
   * the call half of its spare time, or times that vary widely would refuse every waiter.
   */
  neededMs(ticket: Ticket<Item>): number {
    if (!this.#hasEstimate) return 0
    const budgetMs = this.dueMs(ticket) - ticket.arrivedMs
    return Math.min(1.1 * this.meanMs + 2 * this.#deviationMs, (this.meanMs + budgetMs) / 2)
  }

  /** How long the present backlog takes to start, at the present rate. */
  get backlogMs(): number {
    return (this.waiting * this.meanMs) / Math.max(1, this.running)
  }

  /** Whether this waiter would miss its deadline even if it were next. */
  isTooLateAsFirst(ticket: Ticket<Item>, nowMs: number): boolean {
    return this.#hasEstimate && nowMs + this.meanMs > this.dueMs(ticket)
  }

  /** Whether this waiter would miss its deadline if all others of the key went first. */
  isTooLateAsLast(ticket: Ticket<Item>, nowMs: number): boolean {
    if (!this.#hasEstimate || nowMs - this.#backlogSinceMs < standingAfterMs) return false
    if (this.#lastStartMs <= this.#backlogSinceMs) return false
    if (this.backend?.isTentative && !this.isNewestFirst) return false
    return nowMs + this.backlogMs + this.neededMs(ticket) > this.dueMs(ticket)
  }
}

/** Idle keys keep their times until there are this many keys, and slow ones until there are ten times as many. */
const rememberedKeys = 1_000

interface TierOptions {
  readonly isUrgent: boolean
  readonly isAdaptive: boolean
  readonly slowAfterMs: number
}

export class Tier<Item> {
  /** The lanes with waiters. */
  readonly backlogged: Set<Lane<Item>> = new Set()
  /** Those with waiters that are below their own limit, in the order of their turns. */
  readonly ready: Set<Lane<Item>> = new Set()
  /** A guess, which saves a search for each call of a flood. */
  largest: Lane<Item> | undefined
  readonly #options: TierOptions
  readonly #lanes = new Map<string, Lane<Item>>()
  #sweepAtSize = rememberedKeys

  constructor(options: TierOptions) {
    this.#options = options
  }

  laneOf(key: string): Lane<Item> {
    const known = this.#lanes.get(key)
    if (known !== undefined) return known
    if (this.#lanes.size >= this.#sweepAtSize) this.#forgetIdleKeys()
    const { isUrgent, isAdaptive } = this.#options
    const lane = new Lane<Item>(key, isUrgent, isAdaptive ? new BackendLimit() : undefined)
    this.#lanes.set(key, lane)
    return lane
  }

  #forgetIdleKeys(): void {
    for (const lane of this.#lanes.values()) {
      if (lane.running + lane.waiting > 0) continue
      const isSlow = lane.lastTookMs > this.#options.slowAfterMs
      if (isSlow && this.#lanes.size <= 10 * rememberedKeys) continue
      this.#lanes.delete(lane.key)
    }
    this.#sweepAtSize = Math.max(rememberedKeys, 2 * this.#lanes.size)
  }
}
