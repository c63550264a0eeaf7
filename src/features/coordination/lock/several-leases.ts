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

/** The steps of one call, which share its time limit. */
interface Steps {
  readonly held: ReadonlySet<Grant>
  tryTogether(paths: readonly string[]): Promise<(Grant | undefined)[]>
  waitFor(path: string, acquire?: Acquire): Promise<Grant | undefined>
  /**
   * Queues for `count` leases at once, so that they are adjacent in the wait queue, until `interrupted` aborts.
   * @returns `false` if the time is over.
   */
  waitTogether(path: string, count: number, interrupted: AbortSignal): Promise<boolean>
  /** Finds out whether the leases that have waited for others are still held, and restarts their `holdMaxMs`. */
  confirm(): Promise<void>
  release(grants: readonly (Grant | undefined)[]): Promise<void>
}

/** A lease below this age needs no confirmation. */
const recentMs = 100

/** Releases whatever `plan` has acquired and does not return. */
async function acquireInSteps(
  source: Source,
  wait: Wait,
  plan: (steps: Steps) => Promise<Grant[] | undefined>,
): Promise<Grant[] | undefined> {
  const { clock, leaseClock = clock, timers } = source.node.runtime
  const remaining = startWait(source.node, wait)
  const next = (): Wait => ({ ...remaining(), isTry: wait.isTry, call: wait.call })
  const held = new Set<Grant>()
  function add(grant: Grant | undefined): Grant | undefined {
    if (grant !== undefined) held.add(grant)
    return grant
  }
  const steps: Steps = {
    held,
    async tryTogether(paths) {
      const once = { signal: wait.signal, isTry: true, waitMs: wait.waitMs && 0 }
      const results = await Promise.allSettled(
        paths.map((path) => source.acquire(path, once).then(add)),
      )
      return results.map((result) => {
        if (result.status === 'fulfilled') return result.value
        if (triesOnce(next()) || !isTransient(result.reason)) throw result.reason
        // The wait that follows retries, and reports an outage.
        return undefined
      })
    },
    waitFor: (path, acquire = source.acquire) =>
      acquire(path, { ...next(), holding: held }).then(add),
    async waitTogether(path, count, interrupted) {
      const failed = new AbortController()
      const signal = anySignal([failed.signal, interrupted, ...(wait.signal ? [wait.signal] : [])])
      const each = { ...next(), signal, holding: held }
      const waits = Array.from({ length: count }, () => source.acquire(path, each).then(add))
      try {
        return !(await Promise.all(waits)).includes(undefined)
      } catch (error) {
        failed.abort()
        await Promise.allSettled(waits)
        if (!interrupted.aborted) throw error
        return true
      }
    },
    async confirm() {
      const renewals = [...held]
        .filter((grant) => !(grant instanceof Entry && grant.parent))
        .flatMap(leasesOf)
        .filter(({ acquiredAtMs }) => leaseClock.monotonicMs() - acquiredAtMs > recentMs)
        .map((lease) => lease.restart())
      if (renewals.length > 0) await settledWithin(timers, responseGraceMs, Promise.all(renewals))
    },
    async release(grants) {
      const releases = grants.flatMap((grant) =>
        grant && held.delete(grant) ? [grant[Symbol.asyncDispose]()] : [],
      )
      // In an outage, they continue without the caller.
      if (releases.length > 0) await settledWithin(timers, responseGraceMs, Promise.all(releases))
    },
  }
  const opening = source.openFor(wait)
  if (opening !== undefined) await opening
  try {
    const grants = await plan(steps)
    for (const grant of grants ?? []) held.delete(grant)
    return grants
  } finally {
    await steps.release([...held])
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
    if (conflict >= 0) await steps.release(tried.slice(conflict))
    const grants: Grant[] = []
    for (const [index, path] of paths.entries()) {
      const grant = conflict < 0 || index < conflict ? tried[index] : await steps.waitFor(path)
      if (grant === undefined) return undefined
      grants.push(grant)
    }
    if (conflict >= 0) await steps.confirm()
    const lost = grants.find((grant) => !grant.isHeld())
    if (lost === undefined) return grants
    if (conflict < 0)
      throw new LeaseLostError(`the lock on "${lost.name}" expired before all keys were acquired`)
    await steps.release(grants)
    return take(steps)
  }
  return acquireInSteps(source, wait, take)
}

/**
 * Each permit is an ordinary lease, so every engine and every release counts it.
 * @param acquireGate grants an exclusive lease for the key. Only its holder keeps permits while it waits for more.
 */
export function withCount(source: Source, acquireGate: Acquire): Acquire {
  async function gather(steps: Steps, path: string, count: number): Promise<Grant[] | undefined> {
    const tried = await steps.tryTogether(Array(count).fill(path))
    if (tried.every((grant) => grant?.isHeld())) return [...steps.held]
    await steps.release(tried)
    const gate = await steps.waitFor(path, acquireGate)
    if (gate === undefined) return undefined
    const permits = (): Grant[] => [...steps.held].filter((grant) => grant !== gate)
    while (permits().length < count) {
      if (!gate.isHeld()) {
        await steps.release([...steps.held])
        return gather(steps, path, count)
      }
      if (!(await steps.waitTogether(path, count - permits().length, gate.signal))) return undefined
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
