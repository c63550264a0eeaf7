/**
 * The queue for callers that wait for a slot. It is fair among keys, bounded in entries and bytes, and sheds what cannot finish
 * in time, so that above capacity the slots do useful work.
 *
 * A key's calls start in order for as long as all of them can meet their deadlines. After that the newest go first (adaptive
 * LIFO), because the oldest would start with no time left. The deadlines decide this, not the age of the backlog, so that a
 * burst which can be served is served whole.
 *
 * Each key has a `Lane`, in the urgent or the ordinary `Tier` (`lane.ts`). A call's `Ticket` is `waiting` in its lane, then
 * `running`, then `ended`. The counters here are the sums over all lanes, and only `#enqueue`, `#dequeue`, `#start`, `update`
 * and `leave` change them. Whenever a slot may be free, `#dispatch` picks a lane, and `#serve` starts or sheds its next call.
 */
import type { Observer } from '../../observability/observer.ts'
import type { Clock } from '../../runtime/clock.ts'
import { type CallRequest, type Lane, standingAfterMs, Ticket, Tier } from './lane.ts'

/** `full`: the queue has no room for it. `late`: it could not finish by its deadline. */
export type ShedReason = 'full' | 'late'

/**
 * How a running call has ended. `abandoned`: its caller had gone, or its deadline had passed. `failed`: its time is no sign of the
 * load, because errors are often fast. `untimed`: its time is not that of its caller's wait, as with a stream.
 */
export type CallEnd = 'answered' | 'abandoned' | 'failed' | 'untimed'

export interface QueueLimits {
  /** For the event and the metrics, such as `service/orders`. */
  readonly name: string
  /** The slots of all keys together. It may be `Infinity`. */
  readonly concurrency: number
  /** The slots of one key. */
  readonly keyConcurrency?: number
  /**
   * The last free slots, which protect other keys from those that hang. A key gets one only while it holds less than an equal
   * share of what is free, and slow keys together never hold more than the other slots.
   */
  readonly reserved?: number
  /** A key gets fewer slots while its calls queue up elsewhere: see `BackendLimit`. The owner tells `leave` how each call ended. */
  readonly isAdaptive?: boolean
  /** A key whose last call took longer is slow. Default 1_000. */
  readonly slowAfterMs?: number
  /** For all keys together. At either bound, the key with the largest backlog loses a call. */
  readonly waitingMax: number
  readonly waitingBytesMax?: number
  /** A key's calls always start in the order of their arrival. */
  readonly isOrdered?: boolean
  /** The keys are no user's data, so the event may name one. */
  readonly showsKeys?: boolean
}

export interface FairQueueOptions<Item> extends QueueLimits {
  /** The call has a slot, and holds it until `leave`. Neither callback may throw. */
  start(ticket: Ticket<Item>): void
  /** The call will not start. */
  shed(ticket: Ticket<Item>, reason: ShedReason): void
}

export interface QueueContext {
  readonly runtime: { readonly clock: Pick<Clock, 'monotonicMs'> }
  readonly observer: Pick<Observer, 'event' | 'count' | 'snapshot'>
}

/** Shedding after a pause of this length is a new overload, with its own event. */
const episodeGapMs = 30_000

/** The slots to reserve so that keys which hang cannot stop the others. Over a tenth would cost a single busy key too much. */
export function reservedFor(concurrency: number, keys: number): number {
  if (keys < 2) return 0
  return Math.floor(Math.min(concurrency / 10, Math.max(concurrency / 16, keys - 1)))
}

export class FairQueue<Item> {
  readonly #context: QueueContext
  readonly #options: FairQueueOptions<Item>
  readonly #keyConcurrency: number
  readonly #reserved: number
  readonly #slowAfterMs: number
  readonly #waitingBytesMax: number
  readonly #urgent: Tier<Item>
  readonly #ordinary: Tier<Item>
  #concurrency: number
  #running = 0
  #runningSlow = 0
  #busyKeys = 0
  #waiting = 0
  #waitingBytes = 0
  /** Prevents recursion when calls end as they start. */
  #isDispatching = false
  #lastShedMs = Number.NEGATIVE_INFINITY
  #removeGauge: (() => void) | undefined

  constructor(context: QueueContext, options: FairQueueOptions<Item>) {
    this.#context = context
    this.#options = options
    this.#concurrency = options.concurrency
    this.#keyConcurrency = options.keyConcurrency ?? Number.POSITIVE_INFINITY
    this.#reserved = options.reserved ?? 0
    this.#slowAfterMs = options.slowAfterMs ?? 1_000
    this.#waitingBytesMax = options.waitingBytesMax ?? Number.POSITIVE_INFINITY
    const lanes = { isAdaptive: options.isAdaptive === true, slowAfterMs: this.#slowAfterMs }
    this.#urgent = new Tier({ ...lanes, isUrgent: true })
    this.#ordinary = new Tier({ ...lanes, isUrgent: false })
  }

  get running(): number {
    return this.#running
  }

  get waiting(): number {
    return this.#waiting
  }

  /** Starts, queues or sheds a call. The queue has no timers, so its owner calls `leave` at the deadline. */
  offer(item: Item, request: CallRequest): Ticket<Item> {
    const lane = this.#tierOf(request).laneOf(request.key ?? '')
    const nowMs = this.#nowMs()
    const ticket = new Ticket(item, lane, request, nowMs)
    // A free slot is never refused. That also corrects an estimate which an outage has left too high.
    if (lane.waiting === 0 && !this.#isDispatching && this.#mayStart(lane)) {
      this.#start(ticket, nowMs)
      return ticket
    }
    this.#enqueue(ticket)
    this.#dispatch()
    this.#shedExcess(lane, nowMs)
    return ticket
  }

  /** Frees the slot of a call that has ended, or the place of one whose caller has gone. Safe to repeat. */
  leave(ticket: Ticket<Item>, end: CallEnd = 'answered'): void {
    if (ticket.state === 'ended') return
    const { lane, sinceMs } = ticket
    const nowMs = this.#nowMs()
    if (ticket.state === 'waiting') {
      // Its caller may have a deadline that we cannot see, and the next in line is about to reach it.
      const hasOutwaited = lane.oldest === ticket && nowMs - sinceMs > standingAfterMs + lane.meanMs
      if (hasOutwaited && !this.#options.isOrdered) lane.isNewestFirst = true
      this.#dequeue(ticket)
      lane.backend?.onLeft(ticket, nowMs)
      if (this.#noteTimeout(ticket, nowMs)) this.#report(lane, 'late')
      return
    }
    ticket.state = 'ended'
    if (end !== 'untimed') lane.record(sinceMs, nowMs - sinceMs)
    if (end === 'answered') lane.backend?.onAnswered(ticket, lane, nowMs)
    if (end === 'abandoned') this.#onAbandoned(ticket, nowMs)
    lane.running -= 1
    this.#running -= 1
    if (ticket.isSlow) this.#runningSlow -= 1
    if (lane.running === 0) this.#busyKeys -= 1
    if (lane.waiting > 0) this.#tierOf(lane).ready.add(lane)
    this.#dispatch()
  }

  /** The caller has gone, but the work goes on and keeps its slot. It then leaves as `failed`. */
  abandon(ticket: Ticket<Item>): void {
    if (ticket.state === 'running') this.#onAbandoned(ticket, this.#nowMs())
  }

  /** For a call that takes its place before its deadline and size are known. It may be shed now. */
  update(ticket: Ticket<Item>, deadlineMs: number, bytes: number): void {
    if (ticket.state !== 'waiting') return
    ticket.lane.waitingBytes += bytes - ticket.bytes
    this.#waitingBytes += bytes - ticket.bytes
    ticket.bytes = bytes
    ticket.deadlineMs = deadlineMs
    this.#shedExcess(ticket.lane, this.#nowMs())
  }

  /** Lowering it does not affect running calls. */
  setConcurrency(concurrency: number): void {
    this.#concurrency = concurrency
    this.#dispatch()
  }

  /** How long the caller of a shed call should stay away, 1 to 5_000. */
  retryAfterMs({ lane }: Ticket<Item>): number {
    const turnMs = lane.backlogMs + lane.meanMs / Math.max(1, lane.running)
    return Math.min(5_000, Math.max(1, Math.ceil(turnMs)))
  }

  /** Removes the gauge. The owner ends the waiters. */
  close(): void {
    this.#removeGauge?.()
    this.#removeGauge = () => {}
  }

  #nowMs(): number {
    return this.#context.runtime.clock.monotonicMs()
  }

  #tierOf({ isUrgent }: Pick<CallRequest, 'isUrgent'>): Tier<Item> {
    return isUrgent ? this.#urgent : this.#ordinary
  }

  #isSlow(lane: Lane<Item>): boolean {
    return lane.lastTookMs > this.#slowAfterMs
  }

  #mayStart(lane: Lane<Item>): boolean {
    const free = this.#concurrency - this.#running
    if (free <= 0 || lane.running >= this.#keyConcurrency) return false
    if (lane.backend?.allows(lane.running, this.#context.runtime.clock) === false) return false
    if (this.#reserved === 0) return true
    const slowSlots = Math.max(1, this.#concurrency - this.#reserved)
    if (this.#isSlow(lane) && this.#runningSlow >= slowSlots) return false
    // Among the reserved slots, a key must hold less than its equal share of the free ones.
    return free > this.#reserved || lane.running * this.#busyKeys < free
  }

  #start(ticket: Ticket<Item>, nowMs: number): void {
    const { lane } = ticket
    ticket.state = 'running'
    ticket.sinceMs = nowMs
    ticket.isSlow = this.#isSlow(lane)
    if (ticket.isSlow) this.#runningSlow += 1
    if (lane.running === 0) this.#busyKeys += 1
    lane.running += 1
    this.#running += 1
    ticket.runningAtStart = lane.running
    lane.backend?.onStarted(ticket, nowMs)
    // The key goes to the back of the round.
    const { ready } = this.#tierOf(lane)
    if (lane.waiting > 0) ready.delete(lane)
    if (lane.waiting > 0 && lane.running < this.#keyConcurrency) ready.add(lane)
    this.#options.start(ticket)
  }

  #enqueue(ticket: Ticket<Item>): void {
    const { lane } = ticket
    const tier = this.#tierOf(lane)
    ticket.state = 'waiting'
    lane.add(ticket)
    this.#waiting += 1
    this.#waitingBytes += ticket.bytes
    tier.backlogged.add(lane)
    if (lane.running < this.#keyConcurrency) tier.ready.add(lane)
    if (this.#sizeOf(lane) > this.#sizeOf(tier.largest)) tier.largest = lane
    this.#removeGauge ??= this.#context.observer.snapshot(`waiting/${this.#options.name}`, () => ({
      running: this.#running,
      waiting: this.#waiting,
      waitingBytes: this.#waitingBytes,
    }))
  }

  #dequeue(ticket: Ticket<Item>): void {
    const { lane } = ticket
    ticket.state = 'ended'
    lane.remove(ticket)
    this.#waiting -= 1
    this.#waitingBytes -= ticket.bytes
    if (lane.waiting > 0) return
    this.#tierOf(lane).backlogged.delete(lane)
    this.#tierOf(lane).ready.delete(lane)
  }

  #dispatch(): void {
    if (this.#isDispatching || this.#waiting === 0) return
    this.#isDispatching = true
    while (this.#running < this.#concurrency) {
      const lane = this.#nextLane(this.#urgent) ?? this.#nextLane(this.#ordinary)
      if (lane === undefined) break
      this.#serve(lane)
    }
    this.#isDispatching = false
  }

  /** The key that holds the fewest slots, so that keys with slow calls do not come to hold them all. */
  #nextLane({ ready }: Tier<Item>): Lane<Item> | undefined {
    let next: Lane<Item> | undefined
    for (const lane of ready) {
      if (!this.#mayStart(lane)) continue
      if (lane.running === 0) return lane
      if (next === undefined || lane.running < next.running) next = lane
    }
    return next
  }

  /** Starts or sheds one waiter. */
  #serve(lane: Lane<Item>): void {
    const nowMs = this.#nowMs()
    const ticket = (lane.isNewestFirst ? lane.newest : lane.oldest) as Ticket<Item>
    const dueMs = lane.dueMs(ticket)
    // The only waiter takes the slot from no one, so it may try its luck. So may the newest, with half of its time left.
    let neededMs = this.#waiting > 1 ? lane.neededMs(ticket) : 0
    if (lane.isNewestFirst) neededMs = Math.min(neededMs, (dueMs - ticket.arrivedMs) / 2)
    if (nowMs + neededMs >= dueMs) {
      // An oldest call that still has some time is not shed. The lane turns to newest first, and it waits at the back.
      if (lane.isNewestFirst || this.#options.isOrdered || nowMs >= dueMs)
        this.#shed(ticket, 'late')
      lane.isNewestFirst = !this.#options.isOrdered && lane.waiting > 0
      return
    }
    this.#dequeue(ticket)
    this.#start(ticket, nowMs)
  }

  /**
   * A caller that runs out of time shows that not all can be served in order. A remote one gives up before the deadline that we
   * have computed for it. @returns whether it has run out of time.
   */
  #noteTimeout(ticket: Ticket<Item>, nowMs: number): boolean {
    const { lane, arrivedMs } = ticket
    if (nowMs - arrivedMs < 0.8 * (lane.dueMs(ticket) - arrivedMs)) return false
    if (lane.waiting > 0 && !this.#options.isOrdered) lane.isNewestFirst = true
    return true
  }

  #onAbandoned(ticket: Ticket<Item>, nowMs: number): void {
    ticket.lane.backend?.onAbandoned(ticket, ticket.lane.running, nowMs)
    this.#noteTimeout(ticket, nowMs)
  }

  #shedExcess(lane: Lane<Item>, nowMs: number): void {
    if (this.#isDispatching) return
    this.#shedLate(lane, nowMs)
    while (this.#isOverfull()) this.#shed(this.#victimFor(lane), 'full')
  }

  /** Refuses the last in line as soon as it is plain that its turn will come too late. */
  #shedLate(lane: Lane<Item>, nowMs: number): void {
    // Later arrivals would bury it until its deadline.
    const { newest } = lane
    if (lane.isNewestFirst && newest && lane.isTooLateAsFirst(newest, nowMs))
      this.#shed(newest, 'late')
    for (let last = lane.lastInLine; last && lane.isTooLateAsLast(last, nowMs);) {
      if (lane.isNewestFirst || this.#options.isOrdered) this.#shed(last, 'late')
      else lane.isNewestFirst = true
      last = lane.lastInLine
    }
  }

  #isOverfull(): boolean {
    return this.#waiting > this.#options.waitingMax || this.#waitingBytes > this.#waitingBytesMax
  }

  /** The part of the queue that a key's backlog takes, by the bound that is nearer. */
  #sizeOf(backlog: Pick<Lane<Item>, 'waiting' | 'waitingBytes'> | undefined): number {
    if (backlog === undefined) return 0
    const byCount = backlog.waiting / Math.max(1, this.#options.waitingMax)
    return Math.max(byCount, backlog.waitingBytes / this.#waitingBytesMax)
  }

  /** The waiter that must go after a call has arrived in this lane of a full queue. */
  #victimFor(arrivedIn: Lane<Item>): Ticket<Item> {
    const tier = this.#ordinary.backlogged.size > 0 ? this.#ordinary : this.#urgent
    const keys = tier.backlogged.size
    const meanSize = this.#sizeOf({
      waiting: Math.max(1, Math.floor(this.#waiting / keys)),
      waitingBytes: this.#waitingBytes / keys,
    })
    if (this.#sizeOf(tier.largest) < meanSize) {
      for (const lane of tier.backlogged) {
        if (this.#sizeOf(lane) > this.#sizeOf(tier.largest)) tier.largest = lane
      }
    }
    const largest = tier.largest as Lane<Item>
    const isOwnLargest =
      tier.backlogged.has(arrivedIn) && this.#sizeOf(arrivedIn) >= this.#sizeOf(largest)
    return (isOwnLargest ? arrivedIn : largest).lastInLine as Ticket<Item>
  }

  #shed(ticket: Ticket<Item>, reason: ShedReason): void {
    this.#dequeue(ticket)
    this.#report(ticket.lane, reason)
    this.#options.shed(ticket, reason)
  }

  #report(lane: Lane<Item>, reason: ShedReason): void {
    const { name: queue, showsKeys } = this.#options
    const { observer } = this.#context
    const nowMs = this.#nowMs()
    const isNew = nowMs - this.#lastShedMs > episodeGapMs
    this.#lastShedMs = nowMs
    lane.backend?.onShed()
    observer.count('callsShed', { queue, reason })
    if (!isNew) return
    observer.event('overloadStarted', {
      queue,
      ...(showsKeys && { key: lane.key }),
      cause: reason === 'full' ? 'too many wait' : 'they cannot finish in time',
      running: this.#running,
      waiting: this.#waiting,
    })
  }
}
