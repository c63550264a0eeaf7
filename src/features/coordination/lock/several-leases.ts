/**
 * Acquires several leases, all or none: the keys of `acquireAll`, or the permits of a semaphore. They are first tried
 * together, which the drivers send as a batch. After a conflict, a call waits only in ways that cannot deadlock with another
 * such call.
 */

import { LeaseLostError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { isTransient } from '../../../core/primitives/lease/lease-attempt.ts'
import { responseGraceMs } from '../../../core/primitives/lease/wait-queue.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { combineLifetimes } from './held-together.ts'
import {
  type Acquire,
  type Grant,
  type LeaseSource,
  leasesOf,
  triesOnce,
  type Wait,
} from './lease-source.ts'
import { Entry } from './reentrancy/entry.ts'
import { startWait } from './wait-limit.ts'

interface Source extends Pick<LeaseSource, 'acquire' | 'openFor'> {
  readonly node: HoldfastNode
}

/** A lease below this age needs no confirmation. */
const recentMs = 100

/** The steps of one call, which share its time limit. */
class Steps {
  /** All that the call holds now. Whatever is still here when the call ends is released. */
  readonly held: Set<Grant> = new Set<Grant>()
  readonly #source: Source
  readonly #wait: Wait
  readonly #remaining: ReturnType<typeof startWait>

  constructor(source: Source, wait: Wait) {
    this.#source = source
    this.#wait = wait
    this.#remaining = startWait(source.node, wait)
  }

  /** Tries each name once, without queueing. @returns a grant for each, or `undefined` if it is taken. */
  async tryTogether(paths: readonly string[]): Promise<(Grant | undefined)[]> {
    const once = { signal: this.#wait.signal, isTry: true, waitMs: this.#wait.waitMs && 0 }
    const results = await Promise.allSettled(
      paths.map((path) => this.#source.acquire(path, once).then(this.#add)),
    )
    return results.map((result) => {
      if (result.status === 'fulfilled') return result.value
      if (triesOnce(this.#nextWait()) || !isTransient(result.reason)) throw result.reason
      // The wait that follows retries, and reports an outage.
      return undefined
    })
  }

  waitFor(path: string, acquire?: Acquire): Promise<Grant | undefined> {
    return (acquire ?? this.#source.acquire)(path, {
      ...this.#nextWait(),
      holding: this.held,
    }).then(this.#add)
  }

  /**
   * Queues for `count` leases at once, so that they are adjacent in the wait queue, until `interrupted` aborts.
   * @returns `false` if the time is over.
   */
  async waitTogether(path: string, count: number, interrupted: AbortSignal): Promise<boolean> {
    const failed = new AbortController()
    const signal = anySignal([
      failed.signal,
      interrupted,
      ...(this.#wait.signal ? [this.#wait.signal] : []),
    ])
    const each = { ...this.#nextWait(), signal, holding: this.held }
    const waits = Array.from({ length: count }, () =>
      this.#source.acquire(path, each).then(this.#add),
    )
    try {
      return !(await Promise.all(waits)).includes(undefined)
    } catch (error) {
      failed.abort()
      await Promise.allSettled(waits)
      if (!interrupted.aborted) throw error
      return true
    }
  }

  /** Finds out whether the leases that have waited for others are still held, and restarts their `holdMaxMs`. */
  async confirm(): Promise<void> {
    const { clock, leaseClock = clock, timers } = this.#source.node.runtime
    const renewals = [...this.held]
      .filter((grant) => !(grant instanceof Entry && grant.parent))
      .flatMap(leasesOf)
      .filter(({ acquiredAtMs }) => leaseClock.monotonicMs() - acquiredAtMs > recentMs)
      .map((lease) => lease.restart())
    if (renewals.length > 0) await settledWithin(timers, responseGraceMs, Promise.all(renewals))
  }

  async release(grants: readonly (Grant | undefined)[]): Promise<void> {
    const { timers } = this.#source.node.runtime
    const releases: PromiseLike<void>[] = []
    for (const grant of grants) {
      if (grant === undefined || !this.held.has(grant)) continue
      this.held.delete(grant)
      releases.push(grant[Symbol.asyncDispose]())
    }
    // In an outage, they continue without the caller.
    if (releases.length > 0) await settledWithin(timers, responseGraceMs, Promise.all(releases))
  }

  /** The options of the next wait, with the time that is left. */
  #nextWait(): Wait {
    return { ...this.#remaining(), isTry: this.#wait.isTry, call: this.#wait.call }
  }

  readonly #add = (grant: Grant | undefined): Grant | undefined => {
    if (grant !== undefined) this.held.add(grant)
    return grant
  }
}

/** Releases whatever `plan` has acquired and does not return. */
async function acquireInSteps(
  source: Source,
  wait: Wait,
  plan: (steps: Steps) => Promise<Grant[] | undefined>,
): Promise<Grant[] | undefined> {
  const steps = new Steps(source, wait)
  const opening = source.openFor(wait)
  if (opening !== undefined) await opening
  try {
    const grants = await plan(steps)
    for (const grant of grants ?? []) steps.held.delete(grant)
    return grants
  } finally {
    await steps.release([...steps.held])
  }
}

/** @param paths in an order on which all callers agree. A call waits only while it holds no later name. */
export function acquireInOrder(
  source: Source,
  paths: readonly string[],
  wait: Wait,
): Promise<Grant[] | undefined> {
  async function take(steps: Steps): Promise<Grant[] | undefined> {
    const tried = await steps.tryTogether(paths)
    const conflict = tried.indexOf(undefined)
    if (conflict === -1) return requireAllHeld(tried as Grant[])
    // To hold a later name while waiting for an earlier one could deadlock.
    await steps.release(tried.slice(conflict))
    const grants = tried.slice(0, conflict) as Grant[]
    for (const path of paths.slice(conflict)) {
      const grant = await steps.waitFor(path)
      if (grant === undefined) return undefined
      grants.push(grant)
    }
    await steps.confirm()
    if (grants.every((grant) => grant.isHeld())) return grants
    // One has expired during the wait for the others.
    await steps.release(grants)
    return take(steps)
  }
  return acquireInSteps(source, wait, take)
}

function requireAllHeld(grants: Grant[]): Grant[] {
  const lost = grants.find((grant) => !grant.isHeld())
  if (lost === undefined) return grants
  throw new LeaseLostError(`the lock on "${lost.name}" expired before all keys were acquired`)
}

/**
 * Lets a semaphore grant `count` permits at once. Each permit is an ordinary lease, so every engine and release counts
 * it.
 *
 * Two callers that each kept some permits while waiting for more would deadlock. So a caller that does not get all at
 * once releases them and queues for the turnstile, an exclusive lease on the key. Only its holder collects permits.
 */
export function withCount(source: Source, acquireTurnstile: Acquire): Acquire {
  async function gather(steps: Steps, path: string, count: number): Promise<Grant[] | undefined> {
    const tried = await steps.tryTogether(Array(count).fill(path))
    if (tried.every((grant) => grant?.isHeld())) return [...steps.held]
    await steps.release(tried)
    const turnstile = await steps.waitFor(path, acquireTurnstile)
    if (turnstile === undefined) return undefined
    const permits = (): Grant[] => [...steps.held].filter((grant) => grant !== turnstile)
    while (permits().length < count) {
      if (!turnstile.isHeld()) {
        await steps.release([...steps.held])
        return gather(steps, path, count)
      }
      const isInTime = await steps.waitTogether(path, count - permits().length, turnstile.signal)
      if (!isInTime) return undefined
      await steps.confirm()
      await steps.release(permits().filter((permit) => !permit.isHeld()))
    }
    return permits()
  }

  return (path, wait) => {
    const { count = 1 } = wait
    if (count === 1) return source.acquire(path, wait)
    return acquireInSteps(source, wait, (steps) => gather(steps, path, count)).then(
      (permits) => permits && combinePermits(path, permits),
    )
  }
}

function combinePermits(name: string, permits: readonly Grant[]): Grant {
  return Object.assign(combineLifetimes(permits), {
    name,
    token: undefined,
    leases: permits.flatMap(leasesOf),
    assertHeld() {
      for (const permit of permits) permit.assertHeld()
    },
  })
}
