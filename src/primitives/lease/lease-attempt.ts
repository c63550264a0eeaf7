/**
 * One attempt to acquire a lease. The store grants at most one lease for each attempt id, so a request with an unknown outcome
 * is simply repeated. An abandoned attempt is withdrawn, so that it leaves no orphaned lease or wait queue entry.
 */
import { isHoldfastError, outcomeOf } from '../../errors.ts'
import type { Lease, LeaseAnswer, LeaseStore, PlaceInLine } from '../../ports/lease-store.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import { type Runtime, sleep } from '../../runtime/index.ts'
import { type Notifier, notifier } from '../../runtime/notifier.ts'
import type { HolderContext } from './types.ts'

const withdrawTriesMax = 6
const withdrawBackoff = { baseMs: 100, capMs: 3_200, jitter: 'equal' } as const
const releaseBackoff = { baseMs: 20, capMs: 1_000, jitter: 'equal' } as const
/** How long `release` retries while the store is unavailable. */
const releaseMsMax = 5_000

export class LeaseAttempt implements PlaceInLine {
  readonly id: string
  readonly fair: boolean
  /** The request in flight. */
  pending: Promise<LeaseAnswer> | undefined
  /** The monotonic time of the first request with an unknown outcome since the last response. */
  unknownSinceMs: number | undefined
  /** The store may have a wait queue entry or a lease for this attempt. */
  needsWithdrawal = false
  failures = 0
  private readonly runtime: Runtime
  private wakeups: Notifier | undefined

  constructor(runtime: Runtime, fair: boolean) {
    this.runtime = runtime
    this.id = runtime.random.id('lease-attempt')
    this.fair = fair
  }

  /** Called by the store when the name may be free. A wake-up that arrives before `waitForRetry` is remembered. */
  wake(): void {
    this.wakeups ??= notifier(this.runtime.timers)
    this.wakeups.notify()
  }

  /** Resolves after `delayMs`, or earlier on a wake-up. */
  waitForRetry(delayMs: number): Promise<void> {
    this.wakeups ??= notifier(this.runtime.timers)
    return this.wakeups.wait({ timeoutMs: delayMs })
  }

  /** Withdraws the attempt in the background. If that fails, its entry or lease expires. */
  abandon(store: LeaseStore, name: string): void {
    this.wake()
    const { pending } = this
    if (pending === undefined && !this.needsWithdrawal && this.unknownSinceMs === undefined) return
    this.runtime.tasks.spawn('lease-withdraw', async () => {
      // Wait for the request in flight. If it arrived after the withdrawal, it would join the wait queue again.
      await pending?.catch(() => {})
      await this.withdraw(store, name)
    })
  }

  private async withdraw(store: LeaseStore, name: string): Promise<void> {
    const { timers, random } = this.runtime
    for (let tries = 1; tries <= withdrawTriesMax; tries += 1) {
      try {
        return await store.withdraw(name, this.id)
      } catch (error) {
        // This is not reported: the entry or lease expires, and the holder's next call reports any outage.
        if (!isTransient(error)) return
      }
      const pauseMs = backoffMs(withdrawBackoff, random, 'lease-withdraw', tries)
      await sleep(timers, pauseMs, { background: true })
    }
  }
}

/** Retries until the store responds, for at most `ttlMs` or `releaseMsMax`, whichever is shorter. */
export async function releaseLease(context: HolderContext, lease: Lease): Promise<boolean> {
  const { store, ttlMs } = context
  const { clock, timers, random } = context.runtime
  const endMs = clock.monotonicMs() + Math.min(ttlMs, releaseMsMax)
  for (let failures = 1; ; failures += 1) {
    try {
      return (await store.release(lease)).held
    } catch (error) {
      const pauseMs = backoffMs(releaseBackoff, random, 'lease-release', failures)
      if (
        !isTransient(error) ||
        clock.monotonicMs() + pauseMs >= Math.min(endMs, context.retriesEndMs)
      )
        throw error
      await sleep(timers, pauseMs)
    }
  }
}

const transientCodes: ReadonlySet<string> = new Set(['unavailable', 'busy', 'deadline-exceeded'])

/** Whether a retry may succeed. */
export function isTransient(error: unknown): boolean {
  if (!isHoldfastError(error)) return false
  return transientCodes.has(error.code) || outcomeOf(error) === 'unknown'
}
