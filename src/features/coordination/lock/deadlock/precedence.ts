/**
 * Gives the key that a deadlock's victim frees to the survivor. The next caller in the wait queue would take that key, wait
 * for the survivor's, and form the same deadlock again.
 *
 * While it waits, the survivor holds a turnstile: the lease `lock-wait/DIGEST/gate`. Any other caller that gets the key after a long
 * wait hands it on while the turnstile is held. This only saves time, so a failure of the store is left to the wait itself to report.
 */

import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { responseGraceMs } from '../../../../core/primitives/lease/wait-queue.ts'
import { settledWithin } from '../../../../core/runtime/sleep.ts'
import { digestOf } from '../key-path.ts'
import type { Grant, LeaseSource, Wait } from '../lease-source.ts'
import { longWaitMs } from './detector.ts'

export class Precedence {
  readonly #node: HoldfastNode
  readonly #source: LeaseSource
  readonly #turnstiles: LeaseSource
  /** The survivors' waits, by their signals. */
  readonly #claims = new Map<AbortSignal | undefined, Promise<Grant | undefined>>()
  /** The names that had no survivor in the last second. A deadlock takes longer to find, so a long queue costs one read a second. */
  readonly #checked = new Set<string>()
  #checkedSinceMs = 0

  constructor(node: HoldfastNode, source: LeaseSource, turnstiles: LeaseSource) {
    this.#node = node
    this.#source = source
    this.#turnstiles = turnstiles
  }

  /** Puts the wait that has this signal before all others, until `endClaim`. */
  claim(path: string, signal: AbortSignal): void {
    if (this.#claims.has(signal)) return
    this.#source.promote(path, signal)
    const turnstile = this.#turnstiles
      .acquire(this.#turnstileOf(path), { isTry: true })
      .catch(() => undefined)
    this.#claims.set(signal, turnstile)
  }

  endClaim(signal: AbortSignal): void {
    void this.#claims.get(signal)?.then((turnstile) => turnstile?.[Symbol.asyncDispose]())
    this.#claims.delete(signal)
  }

  acquire(path: string, wait: Wait): Promise<Grant | undefined> {
    const { clock } = this.#node.runtime
    const startMs = clock.monotonicMs()
    return this.#source.acquire(path, wait).then((grant) => {
      if (grant === undefined || clock.monotonicMs() - startMs < longWaitMs) return grant
      return this.#keepOrHandOn(grant, wait, startMs)
    })
  }

  async #keepOrHandOn(grant: Grant, wait: Wait, startMs: number): Promise<Grant | undefined> {
    const { clock } = this.#node.runtime
    const remaining = (): Wait => ({
      ...wait,
      waitMs: wait.waitMs && Math.max(0, startMs + wait.waitMs - clock.monotonicMs()),
    })
    if (this.#claims.has(wait.signal) || remaining().waitMs === 0) return grant
    if (!(await this.#hasSurvivor(grant.name))) return grant
    await grant[Symbol.asyncDispose]()
    const turnstile = await this.#turnstiles.acquire(this.#turnstileOf(grant.name), remaining())
    await turnstile?.[Symbol.asyncDispose]()
    return this.acquire(grant.name, remaining())
  }

  async #hasSurvivor(path: string): Promise<boolean> {
    const { clock, timers } = this.#node.runtime
    if (clock.monotonicMs() - this.#checkedSinceMs > longWaitMs) {
      this.#checked.clear()
      this.#checkedSinceMs = clock.monotonicMs()
    }
    if (this.#checked.has(path)) return false
    let isHeld = false
    const reading = this.#node.port('leases').then(async (store) => {
      isHeld = (await store.read(this.#turnstileOf(path))).length > 0
    })
    await settledWithin(timers, responseGraceMs, reading)
    if (!isHeld) this.#checked.add(path)
    return isHeld
  }

  #turnstileOf(path: string): string {
    return `lock-wait/${digestOf(this.#node.runtime, path)}/gate`
  }
}
