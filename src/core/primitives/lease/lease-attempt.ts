/**
 * One attempt to acquire a lease. The store grants at most one lease for each attempt id, so a request with an unknown outcome
 * is simply repeated. An abandoned attempt is withdrawn, so that it leaves no orphaned lease or wait queue entry.
 */
import { isHoldfastError, outcomeOf } from '../../errors/errors.ts'
import type { Lease, LeaseAnswer, PlaceInLine } from '../../ports/lease-store.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import { type Notifier, notifier } from '../../runtime/notifier.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { sleep } from '../../runtime/sleep.ts'
import type { HolderContext } from './types.ts'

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

  /** Withdraws the attempt in the background. */
  abandon(context: HolderContext, name: string): void {
    this.wake()
    const { pending } = this
    if (pending === undefined && !this.needsWithdrawal && this.unknownSinceMs === undefined) return
    this.runtime.tasks.spawn('lease-withdraw', async () => {
      // Wait for the request in flight. If it arrived after the withdrawal, it would join the wait queue again.
      await pending?.catch(() => {})
      await repeatUntilExpiry(context, () => context.store.withdraw(name, this.id))
    })
  }
}

/** Repeats a release or withdrawal that no caller awaits, until the store answers or the lease would have expired. */
async function repeatUntilExpiry(
  context: HolderContext,
  request: () => Promise<unknown>,
): Promise<void> {
  const { clock, timers, random } = context.runtime
  const endMs = clock.monotonicMs() + Math.max(context.ttlMs, releaseMsMax)
  for (let tries = 1; ; tries += 1) {
    try {
      await request()
      return
    } catch (error) {
      // This is not reported again: the failed release was, and the holder's next call reports any outage.
      if (!isTransient(error)) return
    }
    const pauseMs = backoffMs(withdrawBackoff, random, 'lease-withdraw', tries)
    await sleep(timers, pauseMs, { background: true })
    if (clock.monotonicMs() >= endMs) return
  }
}

/**
 * Retries until the store responds, for at most `ttlMs` or `releaseMsMax`, whichever is shorter, and then in the background.
 * @param mayBeReleased an earlier release has an unknown outcome.
 * @returns whether the lease was still held, or `undefined` if a repeat cannot tell its own release from a loss.
 */
export async function releaseLease(
  context: HolderContext,
  lease: Lease,
  mayBeReleased = false,
): Promise<boolean | undefined> {
  const { store, ttlMs } = context
  const { clock, timers, random, tasks } = context.runtime
  const endMs = clock.monotonicMs() + Math.min(ttlMs, releaseMsMax)
  let isRepeat = mayBeReleased
  for (let failures = 1; ; failures += 1) {
    try {
      const { held } = await store.release(lease)
      if (held) return true
      return isRepeat ? undefined : false
    } catch (error) {
      isRepeat ||= outcomeOf(error) === 'unknown'
      const pauseMs = backoffMs(releaseBackoff, random, 'lease-release', failures)
      const retryAtMs = clock.monotonicMs() + pauseMs
      if (!isTransient(error) || retryAtMs >= context.retriesEndMs) throw error
      if (retryAtMs >= endMs) {
        if (lease.validUntilMs > retryAtMs) {
          tasks.spawn('lease-release', () => repeatUntilExpiry(context, () => store.release(lease)))
        }
        throw error
      }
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
