/**
 * The concurrency limit of a cache's loads. A load may read any cache, so a load that waits for another does not count
 * against the one it waits for: otherwise waiting loads could hold every slot. Loads that wait for each other get an error.
 */
import { CancelledError, InvalidArgumentError } from '../../core/errors/errors.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { asyncContext } from '../../core/runtime/lifecycle/async-context.ts'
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
  isAborted(): boolean
  /** Takes it out of the queue at once. Without this, an aborted request leaves when its turn comes. */
  readonly signal: (() => AbortSignal) | undefined
}

export interface LoadSlots {
  /**
   * Runs a load when it has a slot. An aborted load may still burden the source, so it keeps the slot until it ends, or for
   * half of `timeoutMs` beyond that limit.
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

interface Load extends Omit<SlotRequest, 'signal'> {
  readonly slots: Slots
  readonly waits: Set<Wait>
  isEnded: boolean
}

interface Wait {
  readonly slots: Slots
  readonly key: string
}

interface QueuedLoad {
  readonly keys: readonly string[]
  readonly lateAtMs: number
  admit(): void
}

/** On Node 20 and 22 a context costs every promise of the process, so it is on only while a load runs. */
const current = asyncContext<Load>()
let loadsRunning = 0

/**
 * Whether the caller is the load of a cache that follows one of these tables. Caches remove a changed row at different times, so
 * that load could otherwise store a value built from an entry that is about to be removed.
 */
export function isLoadOfFollower(mappings: readonly Mapping[]): boolean {
  const caller = mappings.length > 0 && loadsRunning > 0 ? current.getStore() : undefined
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
  readonly #lateMs: number
  /** A key has several loads if it was changed during one. */
  readonly #running = new Map<string, Set<Load>>()
  readonly #queued = new Set<QueuedLoad>()
  /** Loads with less than half their time left go last. In a lasting overload, every load would otherwise start too late. */
  readonly #queuedLate = new Set<QueuedLoad>()
  readonly #queuedRefreshes = new Set<QueuedLoad>()
  /** For each key, the number of loads that wait for it. */
  readonly #awaited = new Map<string, number>()
  #free: Promise<void> | undefined
  #onFree: (() => void) | undefined
  #taken = 0
  #refreshing = 0
  /** Those of `#taken` that wait for another load. */
  #blocked = 0

  constructor(node: HoldfastNode, { name, concurrency, timeoutMs, mappings = [] }: SlotOptions) {
    this.mappings = mappings
    this.#name = name
    this.#concurrency = concurrency
    this.#node = node
    this.#cycleMs = Math.min(500, timeoutMs / 4)
    this.#lateMs = timeoutMs / 2
    this.#holdMs = 1.5 * timeoutMs
    this.#deadlines = createDeadlines(node.runtime.clock, node.runtime.timers, { areFixed: true })
  }

  async run<Result>(request: SlotRequest, work: () => Promise<Result>): Promise<Result> {
    const { keys, isRefresh, isAborted } = request
    if (isRefresh ? this.#hasSlotForRefresh() : this.#hasFreeSlot(keys)) this.#take(request)
    else await this.#queue(request)
    const load: Load = { slots: this, keys, isRefresh, isAborted, waits: new Set(), isEnded: false }
    for (const key of keys) this.#running.set(key, (this.#running.get(key) ?? new Set()).add(load))
    loadsRunning += 1
    const deadline = createDeadline(this.#node.runtime.clock.monotonicMs() + this.#holdMs, () => {
      this.#deadlines.remove(deadline)
      this.#node.observer.event('cacheLoadAbandoned', { cache: this.#name, afterMs: this.#holdMs })
      this.#end(load)
    })
    this.#deadlines.add(deadline)
    try {
      return await current.run(load, work, load)
    } finally {
      this.#deadlines.remove(deadline)
      this.#end(load)
    }
  }

  #take({ isRefresh }: SlotRequest): void {
    this.#taken += 1
    if (isRefresh) this.#refreshing += 1
  }

  #end(load: Load): void {
    if (load.isEnded) return
    load.isEnded = true
    loadsRunning -= 1
    if (loadsRunning === 0) current.disable()
    if (load.waits.size > 0) this.#blocked -= 1
    for (const key of load.keys) {
      const loads = this.#running.get(key)
      if (loads?.delete(load) && loads.size === 0) this.#running.delete(key)
    }
    this.#taken -= 1
    if (load.isRefresh) this.#refreshing -= 1
    this.#admit()
  }

  whenFree(): Promise<void> | undefined {
    if (this.#taken - this.#blocked < this.#concurrency) return undefined
    this.#free ??= new Promise((resolve) => {
      this.#onFree = resolve
    })
    return this.#free
  }

  close(): void {
    this.#deadlines.close()
  }

  waitFor<Result>(key: string, wait: () => Promise<Result>): Promise<Result> {
    // A queued refresh holds the fill lease, so this caller waits for it.
    for (const queued of this.#queuedRefreshes) {
      if (!queued.keys.includes(key)) continue
      this.#queuedRefreshes.delete(queued)
      this.#queued.add(queued)
      this.#admit()
    }
    const caller = current.getStore()
    return caller === undefined || caller.isEnded ? wait() : this.#waitAs(caller, key, wait)
  }

  async #waitAs<Result>(caller: Load, key: string, wait: () => Promise<Result>): Promise<Result> {
    const edge = { slots: this, key }
    if (caller.waits.add(edge).size === 1) caller.slots.#blocked += 1
    this.#awaited.set(key, (this.#awaited.get(key) ?? 0) + 1)
    caller.slots.#admit()
    if (caller.slots !== this) this.#admit()
    try {
      return await (Slots.#findCycle(edge, caller)
        ? this.#rejectOnDeadlock(edge, caller, wait())
        : wait())
    } finally {
      caller.waits.delete(edge)
      if (caller.waits.size === 0 && !caller.isEnded) caller.slots.#blocked -= 1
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
    const before = new Map<Wait, Wait | undefined>([[first, undefined]])
    for (const wait of before.keys()) {
      for (const load of wait.slots.#running.get(wait.key) ?? []) {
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

  #hasFreeSlot(keys: readonly string[]): boolean {
    const isAwaited = this.#awaited.size > 0 && keys.some((key) => this.#awaited.has(key))
    return (isAwaited ? this.#taken - this.#blocked : this.#taken) < this.#concurrency
  }

  #hasSlotForRefresh(): boolean {
    return this.#taken < this.#concurrency && this.#refreshing < refreshSlotsOf(this.#concurrency)
  }

  #admit(): void {
    for (const queued of this.#queued) {
      if (this.#node.runtime.clock.monotonicMs() < queued.lateAtMs) break
      this.#queued.delete(queued)
      this.#queuedLate.add(queued)
    }
    for (const queue of [this.#queued, this.#queuedLate]) {
      for (const queued of queue) {
        if (this.#taken - this.#blocked >= this.#concurrency) return
        if (this.#hasFreeSlot(queued.keys)) queued.admit()
        else if (this.#awaited.size === 0) return
      }
    }
    if (this.#taken - this.#blocked >= this.#concurrency) return
    this.#onFree?.()
    this.#free = undefined
    for (const queued of this.#queuedRefreshes) {
      if (!this.#hasSlotForRefresh()) return
      queued.admit()
    }
  }

  #queue(request: SlotRequest): Promise<void> {
    const signal = request.signal?.()
    return new Promise((resolve, reject) => {
      const leave = () =>
        this.#queued.delete(queued) ||
        this.#queuedLate.delete(queued) ||
        this.#queuedRefreshes.delete(queued)
      const abort = (): void => {
        leave()
        reject(new CancelledError('aborted before the load began', { cause: signal?.reason }))
      }
      const queued: QueuedLoad = {
        keys: request.keys,
        lateAtMs: this.#node.runtime.clock.monotonicMs() + this.#lateMs,
        admit: () => {
          if (request.isAborted()) return abort()
          leave()
          signal?.removeEventListener('abort', abort)
          this.#take(request)
          resolve()
        },
      }
      if (request.isAborted()) return abort()
      signal?.addEventListener('abort', abort, { once: true })
      if (request.isRefresh) this.#queuedRefreshes.add(queued)
      else this.#queued.add(queued)
    })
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
