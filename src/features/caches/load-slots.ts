/**
 * The concurrency limit of a cache's loads. A load may read any cache, so a load that waits for another does not count
 * against the one it waits for: otherwise waiting loads could hold every slot. Loads that wait for each other get an error.
 *
 * A load that waits for another is "blocked", and the one that it waits for is "nested". Nested loads go first, then those of
 * callers, and then refreshes. A load is in one of four states:
 *
 * - a refresh without a ticket, in `#queuedRefreshes`, until a slot is idle or a caller waits for it;
 * - waiting in `#queue`, which may shed it;
 * - running;
 * - ended (`isEnded`), after `#leave`. Its function may still run if it has outlasted its time limit.
 *
 * The `waits` of all loads, across caches, form the graph in which `#findCycle` looks for deadlocks.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import {
  CancelledError,
  InvalidArgumentError,
  LimitExceededError,
} from '../../core/errors/errors.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { type CallEnd, FairQueue, type ShedReason } from '../../core/primitives/calls/fair-queue.ts'
import type { Ticket } from '../../core/primitives/calls/lane.ts'
import {
  createDeadline,
  createDeadlines,
  type Deadlines,
} from '../../core/runtime/lifecycle/deadlines.ts'
import type { Mapping } from './invalidation/follow-option.ts'

export interface SlotRequest {
  readonly keys: readonly string[]
  /** Nobody waits for it, so other loads go first. */
  readonly isRefresh: boolean
  /** When its time limit ends, on the monotonic clock. */
  readonly deadlineMs: number
  isAborted(): boolean
  /** Takes it out of the queue at once. Without this, an aborted request leaves when its turn comes. */
  readonly signal: (() => AbortSignal) | undefined
}

export interface LoadSlots {
  /**
   * Runs a load when it has a slot. An aborted load may still burden the source, so it keeps the slot until it ends, or for
   * half of `timeoutMs` beyond that limit.
   * @throws {LimitExceededError} too many loads wait, or this one could not finish in time.
   */
  run<Result>(request: SlotRequest, load: () => Promise<Result>): Promise<Result>
  /**
   * Wraps every wait for the load of a key.
   * @throws {InvalidArgumentError} the caller is a load, and the load of this key waits for it.
   */
  waitFor<Result>(key: string, wait: () => Promise<Result>): Promise<Result>
  /** @returns `undefined` if a slot is free now. */
  whenFree(): Promise<void> | undefined
  close(): void
}

/** Refreshes leave a quarter of the slots to callers. */
export const refreshSlotsOf = (concurrency: number): number =>
  Math.max(1, Math.floor(0.75 * concurrency))

export const waitingLoadsMax = 10_000

interface Load extends Omit<SlotRequest, 'signal'> {
  readonly slots: Slots
  readonly waits: Set<Wait>
  /** Absent while it is a refresh that waits for an idle slot. */
  ticket: Ticket<Load> | undefined
  /** Ends its wait for a slot. */
  onDecided: (() => void) | undefined
  shedReason: ShedReason | undefined
  isEnded: boolean
}

interface Wait {
  readonly slots: Slots
  readonly key: string
}

const shedErrors = new WeakSet<object>()

/** Whether a load was refused because its process is overloaded, which says nothing about its key. */
export const isShed = (error: unknown): boolean => shedErrors.has(error as object)

const current = new AsyncLocalStorage<Load>()

/**
 * Whether the caller is the load of a cache that follows one of these tables. Caches remove a changed row at different times, so
 * that load could otherwise store a value built from an entry that is about to be removed.
 */
export function isLoadOfFollower(mappings: readonly Mapping[]): boolean {
  const caller = mappings.length > 0 ? current.getStore() : undefined
  if (caller === undefined || caller.isEnded) return false
  return caller.slots.mappings.some(({ source }) => mappings.some((own) => own.source === source))
}

class Slots implements LoadSlots {
  readonly mappings: readonly Mapping[]
  readonly #name: string
  readonly #concurrency: number
  readonly #node: HoldfastNode
  readonly #deadlines: Deadlines
  readonly #holdMs: number
  readonly #cycleMs: number
  readonly #queue: FairQueue<Load>
  /** Running or waiting. A key has several loads if it was changed during one. */
  readonly #loads = new Map<string, Set<Load>>()
  /** They join the queue only when they can start, or when a caller waits for them. */
  readonly #queuedRefreshes = new Set<Load>()
  /** Loads in the queue or in a slot that another load has waited for. */
  readonly #nested = new Set<Load>()
  /** For each key, the number of loads that wait for it. */
  readonly #awaited = new Map<string, number>()
  #free: Promise<void> | undefined
  #onFree: (() => void) | undefined
  #refreshing = 0
  /** Running loads that wait for another load. */
  #blocked = 0

  constructor(node: HoldfastNode, { name, concurrency, timeoutMs, mappings = [] }: SlotOptions) {
    this.mappings = mappings
    this.#name = name
    this.#concurrency = concurrency
    this.#node = node
    this.#cycleMs = Math.min(500, timeoutMs / 4)
    this.#holdMs = 1.5 * timeoutMs
    this.#deadlines = createDeadlines(node.runtime.clock, node.runtime.timers, { areFixed: true })
    this.#queue = new FairQueue(node, {
      name: `cache/${name}`,
      concurrency,
      waitingMax: waitingLoadsMax,
      isAdaptive: true,
      start: ({ item }) => {
        if (item.isRefresh) this.#refreshing += 1
        item.onDecided?.()
      },
      shed: ({ item }, reason) => {
        item.shedReason = reason
        this.#setNested(item, false)
        item.onDecided?.()
      },
    })
  }

  async run<Result>(request: SlotRequest, work: () => Promise<Result>): Promise<Result> {
    const { keys, isRefresh, deadlineMs, isAborted } = request
    const load: Load = {
      slots: this,
      keys,
      isRefresh,
      deadlineMs,
      isAborted,
      waits: new Set(),
      ticket: undefined,
      onDecided: undefined,
      shedReason: undefined,
      isEnded: false,
    }
    for (const key of keys) this.#loads.set(key, (this.#loads.get(key) ?? new Set()).add(load))
    const isNested = this.#awaited.size > 0 && keys.some((key) => this.#awaited.has(key))
    if (isRefresh && !isNested && !this.#hasSlotForRefresh()) this.#queuedRefreshes.add(load)
    else this.#offer(load, isNested)
    if (load.ticket?.state !== 'running') {
      if (load.shedReason === undefined) await this.#waitForSlot(load, request.signal?.())
      const refusal = this.#refusalOf(load)
      if (refusal !== undefined) {
        this.#leave(load)
        throw refusal
      }
    }
    const deadline = createDeadline(this.#node.runtime.clock.monotonicMs() + this.#holdMs, () => {
      this.#deadlines.remove(deadline)
      this.#node.observer.event('cacheLoadAbandoned', { cache: this.#name, afterMs: this.#holdMs })
      this.#end(load, 'abandoned')
    })
    this.#deadlines.add(deadline)
    let end: CallEnd = 'failed'
    try {
      const result = await current.run(load, work)
      end = 'answered'
      return result
    } finally {
      this.#deadlines.remove(deadline)
      this.#end(load, isAborted() ? 'abandoned' : end)
    }
  }

  #offer(load: Load, isNested: boolean): void {
    this.#queuedRefreshes.delete(load)
    // The load joins the queue before `#setNested` adds a slot for it, which would otherwise go to another load.
    load.ticket = this.#queue.offer(load, { deadlineMs: load.deadlineMs, isUrgent: isNested })
    if (isNested && load.shedReason === undefined) this.#setNested(load, true)
  }

  #setNested(load: Load, isNested: boolean): void {
    if (isNested) this.#nested.add(load)
    else if (this.#nested.has(load)) this.#nested.delete(load)
    else return
    this.#resize()
  }

  /** Each load that waits for another lends its slot, but only to nested loads. */
  #resize(): void {
    this.#queue.setConcurrency(this.#concurrency + Math.min(this.#blocked, this.#nested.size))
  }

  #waitForSlot(load: Load, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve) => {
      const abort = (): void => {
        this.#leave(load)
        resolve()
      }
      if (load.isAborted()) return abort()
      signal?.addEventListener('abort', abort, { once: true })
      load.onDecided = () => {
        signal?.removeEventListener('abort', abort)
        resolve()
      }
    })
  }

  #refusalOf({ ticket, shedReason, isAborted, isEnded }: Load): Error | undefined {
    if (isEnded || isAborted()) return new CancelledError('aborted before the load began')
    if (ticket === undefined || shedReason === undefined) return undefined
    const why =
      shedReason === 'full'
        ? `${waitingLoadsMax} loads already wait`
        : 'this load could not finish within timeoutMs'
    const error = new LimitExceededError(`the cache "${this.#name}" is overloaded: ${why}`, {
      details: { retryAfterMs: this.#queue.retryAfterMs(ticket) },
    })
    shedErrors.add(error)
    return error
  }

  #end(load: Load, end: CallEnd): void {
    if (load.isEnded) return
    if (load.waits.size > 0) this.#blocked -= 1
    // A lower limit for nested loads could deadlock them, so their ends are no evidence for one.
    this.#leave(load, load.ticket?.lane.isUrgent ? 'failed' : end)
  }

  /** Frees its slot, or its place in line. */
  #leave(load: Load, end: CallEnd = 'untimed'): void {
    if (load.isEnded) return
    load.isEnded = true
    const { ticket } = load
    for (const key of load.keys) {
      const loads = this.#loads.get(key)
      loads?.delete(load)
      if (loads?.size === 0) this.#loads.delete(key)
    }
    if (ticket === undefined) {
      this.#queuedRefreshes.delete(load)
      return
    }
    if (load.isRefresh && ticket.state === 'running') this.#refreshing -= 1
    this.#nested.delete(load)
    this.#resize()
    this.#queue.leave(ticket, end)
    this.#useIdleSlots()
  }

  whenFree(): Promise<void> | undefined {
    if (this.#queue.running - this.#blocked < this.#concurrency) return undefined
    this.#free ??= new Promise((resolve) => {
      this.#onFree = resolve
    })
    return this.#free
  }

  close(): void {
    this.#deadlines.close()
    this.#queue.close()
  }

  waitFor<Result>(key: string, wait: () => Promise<Result>): Promise<Result> {
    // A queued refresh holds the fill lease, so this caller waits for it.
    for (const load of this.#loads.get(key) ?? [])
      if (this.#queuedRefreshes.has(load)) this.#offer(load, false)
    const caller = current.getStore()
    return caller === undefined || caller.isEnded ? wait() : this.#waitAs(caller, key, wait)
  }

  /** Waits on behalf of a running load, which may belong to another cache, and lends its slot meanwhile. */
  async #waitAs<Result>(caller: Load, key: string, wait: () => Promise<Result>): Promise<Result> {
    const edge = { slots: this, key }
    caller.waits.add(edge)
    if (caller.waits.size === 1) caller.slots.#blocked += 1
    this.#awaited.set(key, (this.#awaited.get(key) ?? 0) + 1)
    // Loads of the key that are still queued become nested, and move to the front.
    for (const load of this.#loads.get(key) ?? []) {
      if (load.ticket?.state !== 'waiting' || load.ticket.lane.isUrgent) continue
      this.#queue.leave(load.ticket)
      this.#offer(load, true)
    }
    caller.slots.#resize()
    caller.slots.#useIdleSlots()
    try {
      return await (Slots.#findCycle(edge, caller)
        ? this.#rejectOnDeadlock(edge, caller, wait())
        : wait())
    } finally {
      caller.waits.delete(edge)
      if (caller.waits.size === 0 && !caller.isEnded) caller.slots.#blocked -= 1
      caller.slots.#resize()
      const left = (this.#awaited.get(key) ?? 1) - 1
      if (left === 0) this.#awaited.delete(key)
      else this.#awaited.set(key, left)
    }
  }

  /** The check is delayed, because a load may prefetch a key without awaiting it, and that cycle resolves by itself. */
  #rejectOnDeadlock<Result>(edge: Wait, caller: Load, waiting: Promise<Result>): Promise<Result> {
    return new Promise((resolve, reject) => {
      const timer = this.#node.runtime.timers.schedule(this.#cycleMs, () => {
        const cycle = Slots.#findCycle(edge, caller)
        if (cycle === undefined) return
        const steps = [...cycle.slice(-1), ...cycle].map(
          ({ slots, key }) => `${JSON.stringify(key.slice(0, 60))} of cache "${slots.#name}"`,
        )
        const shown = steps.length > 6 ? [...steps.slice(0, 3), '…', ...steps.slice(-2)] : steps
        reject(
          new InvalidArgumentError(
            `a load waits for its own key: ${shown.join(' → ')}; read the source instead of the cache in one of these loads`,
          ),
        )
      })
      waiting.finally(() => timer.cancel()).then(resolve, reject)
    })
  }

  /** The waits that lead from `first` back to `caller`, if there are such. */
  static #findCycle(first: Wait, caller: Load): readonly Wait[] | undefined {
    // A breadth-first search. The map is its queue, and also leads from each wait back to the previous one.
    const before = new Map<Wait, Wait | undefined>([[first, undefined]])
    for (const wait of before.keys()) {
      for (const load of wait.slots.#loads.get(wait.key) ?? []) {
        if (load.isAborted()) continue
        if (load === caller) {
          const path: Wait[] = []
          for (let step: Wait | undefined = wait; step; step = before.get(step)) path.push(step)
          return path.reverse()
        }
        for (const next of load.waits) if (!before.has(next)) before.set(next, wait)
      }
    }
    return undefined
  }

  #hasSlotForRefresh(): boolean {
    const concurrency = this.#concurrency
    return this.#queue.running < concurrency && this.#refreshing < refreshSlotsOf(concurrency)
  }

  #useIdleSlots(): void {
    if (this.#queue.running - this.#blocked >= this.#concurrency) return
    this.#onFree?.()
    this.#free = undefined
    for (const load of this.#queuedRefreshes) {
      if (!this.#hasSlotForRefresh()) return
      this.#offer(load, false)
    }
  }
}

interface SlotOptions {
  readonly mappings?: readonly Mapping[]
  readonly name: string
  readonly concurrency: number
  readonly timeoutMs: number
}

export function createLoadSlots(node: HoldfastNode, options: SlotOptions): LoadSlots {
  return new Slots(node, options)
}
