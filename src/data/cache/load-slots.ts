/**
 * The concurrency limit of a cache's loads. A load may read any cache, so a load that waits for another does not count
 * against the one it waits for: otherwise waiting loads could hold every slot. Loads that wait for each other get an error.
 */
import { CancelledError, InvalidArgumentError } from '../../errors.ts'
import type { Timers } from '../../runtime/clock.ts'
import { asyncContext } from '../../runtime/lifecycle/async-context.ts'

export interface LoadSlots {
  /** Runs a load when it has a slot. The slot is free when the load has ended, even if `signal` aborted earlier. */
  run<Result>(key: string, signal: AbortSignal, load: () => Promise<Result>): Promise<Result>
  /**
   * Wraps every wait for the load of a key.
   * @throws {InvalidArgumentError} the caller is a load, and the load of this key waits for it.
   */
  waitFor<Result>(key: string, wait: () => Promise<Result>): Promise<Result>
}

interface Load {
  readonly slots: Slots
  readonly key: string
  readonly signal: AbortSignal
  readonly waits: Set<Wait>
  isEnded: boolean
}

interface Wait {
  readonly slots: Slots
  readonly key: string
}

interface QueuedLoad {
  readonly key: string
  admit(): void
}

/** On Node 20 and 22 a context costs every promise of the process, so it is on only while a load runs. */
const current = asyncContext<Load>()
let loadsRunning = 0

class Slots implements LoadSlots {
  readonly #name: string
  readonly #concurrency: number
  readonly #timers: Timers
  readonly #cycleMs: number
  /** A key has several loads if it was changed during one. */
  readonly #running = new Map<string, Set<Load>>()
  readonly #queued = new Set<QueuedLoad>()
  /** For each key, the number of loads that wait for it. */
  readonly #awaited = new Map<string, number>()
  #taken = 0
  /** Those of `#taken` that wait for another load. */
  #blocked = 0

  constructor(timers: Timers, { name, concurrency, timeoutMs }: SlotOptions) {
    this.#name = name
    this.#concurrency = concurrency
    this.#timers = timers
    this.#cycleMs = Math.min(500, timeoutMs / 4)
  }

  async run<Result>(
    key: string,
    signal: AbortSignal,
    work: () => Promise<Result>,
  ): Promise<Result> {
    if (this.#hasFreeSlot(key)) this.#taken += 1
    else await this.#queue(key, signal)
    const load: Load = { slots: this, key, signal, waits: new Set(), isEnded: false }
    const loads = this.#running.get(key) ?? new Set()
    this.#running.set(key, loads.add(load))
    loadsRunning += 1
    try {
      return await current.run(load, work, load)
    } finally {
      loadsRunning -= 1
      if (loadsRunning === 0) current.disable()
      load.isEnded = true
      if (load.waits.size > 0) this.#blocked -= 1
      loads.delete(load)
      if (loads.size === 0) this.#running.delete(key)
      this.#taken -= 1
      this.#admit()
    }
  }

  waitFor<Result>(key: string, wait: () => Promise<Result>): Promise<Result> {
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
      const timer = this.#timers.schedule(this.#cycleMs, () => {
        const cycle = Slots.#findCycle(edge, caller)
        if (cycle === undefined) return
        const steps = [caller, ...cycle].map(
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
        if (load.signal.aborted) continue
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

  #hasFreeSlot(key: string): boolean {
    const counted = this.#awaited.has(key) ? this.#taken - this.#blocked : this.#taken
    return counted < this.#concurrency
  }

  #admit(): void {
    for (const queued of this.#queued) {
      if (this.#taken - this.#blocked >= this.#concurrency) return
      if (this.#hasFreeSlot(queued.key)) queued.admit()
      else if (this.#awaited.size === 0) return
    }
  }

  #queue(key: string, signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const abort = (): void => {
        this.#queued.delete(queued)
        reject(new CancelledError('aborted before the load began', { cause: signal.reason }))
      }
      const queued: QueuedLoad = {
        key,
        admit: () => {
          this.#queued.delete(queued)
          signal.removeEventListener('abort', abort)
          this.#taken += 1
          resolve()
        },
      }
      if (signal.aborted) return abort()
      signal.addEventListener('abort', abort, { once: true })
      this.#queued.add(queued)
    })
  }
}

interface SlotOptions {
  readonly name: string
  readonly concurrency: number
  readonly timeoutMs: number
}

export function createLoadSlots(timers: Timers, options: SlotOptions): LoadSlots {
  return new Slots(timers, options)
}
