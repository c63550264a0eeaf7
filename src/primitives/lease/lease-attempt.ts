/**
 * One attempt to get a lease, known to the store by its id: however often it asks, it gets one lease at most. So an
 * answer that was lost is asked for again, never guessed; and who gives up while an answer is outstanding leaves no
 * lease and no place in line that nobody owns.
 */
import { isHoldfastError, outcomeOf } from '../../errors.ts'
import type { Lease, LeaseAnswer, LeaseStore, PlaceInLine } from '../../ports/lease-store.ts'
import { backoffMs } from '../../runtime/backoff.ts'
import { type Runtime, sleep } from '../../runtime/index.ts'
import { type Notifier, notifier } from '../../runtime/notifier.ts'

const withdrawTriesMax = 6
const withdrawBackoff = { baseMs: 100, capMs: 3_200, jitter: 'equal' } as const
const releaseBackoff = { baseMs: 20, capMs: 1_000, jitter: 'equal' } as const
/** How long `release` keeps asking a store that is out of reach. */
const releaseMsMax = 5_000

export class LeaseAttempt implements PlaceInLine {
  readonly id: string
  readonly fair: boolean
  /** A question that has not been answered. */
  asked: Promise<LeaseAnswer> | undefined
  /** Local monotonic time of the first question whose outcome is unknown, none answered since. */
  doubtSinceMs: number | undefined
  /** It may stand in line, or hold the lease. */
  leavesTraces = false
  failures = 0
  private readonly runtime: Runtime
  private turns: Notifier | undefined

  constructor(runtime: Runtime, fair: boolean) {
    this.runtime = runtime
    this.id = runtime.random.id('lease-attempt')
    this.fair = fair
  }

  /** The store says that it may be our turn. A wake can come before the refusal is read: it is kept. */
  wake(): void {
    this.turns ??= notifier(this.runtime.timers)
    this.turns.notify()
  }

  /** Resolves when it is time to ask again. */
  turn(delayMs: number): Promise<void> {
    this.turns ??= notifier(this.runtime.timers)
    return this.turns.wait({ timeoutMs: delayMs })
  }

  /** Nobody wants it any more. Cleans up in the background; what cannot be cleaned up ends by itself. */
  abandon(store: LeaseStore, name: string): void {
    this.wake()
    const { asked } = this
    if (asked === undefined && !this.leavesTraces && this.doubtSinceMs === undefined) return
    this.runtime.tasks.spawn('lease-withdraw', async () => {
      // The question on its way goes first: withdrawn before it arrived, it would stand in line again.
      await asked?.catch(() => {})
      await this.withdraw(store, name)
    })
  }

  private async withdraw(store: LeaseStore, name: string): Promise<void> {
    const { timers, random } = this.runtime
    for (let tries = 1; tries <= withdrawTriesMax; tries += 1) {
      try {
        return await store.withdraw(name, this.id)
      } catch (error) {
        // Not reported: the place or lease expires, and the holder's next call reports an outage.
        if (!isTransient(error)) return
      }
      const pauseMs = backoffMs(withdrawBackoff, random, 'lease-withdraw', tries)
      await sleep(timers, pauseMs, { background: true })
    }
  }
}

/** Asks until the store answers, or the lease has expired anyway, or `releaseMsMax` are over. */
export async function releaseLease(
  { clock, timers, random }: Runtime,
  store: LeaseStore,
  lease: Lease,
  ttlMs: number,
): Promise<boolean> {
  const endMs = clock.monotonicMs() + Math.min(ttlMs, releaseMsMax)
  for (let failures = 1; ; failures += 1) {
    try {
      return (await store.release(lease)).held
    } catch (error) {
      const pauseMs = backoffMs(releaseBackoff, random, 'lease-release', failures)
      if (!isTransient(error) || clock.monotonicMs() + pauseMs >= endMs) throw error
      await sleep(timers, pauseMs)
    }
  }
}

const transientCodes: ReadonlySet<string> = new Set(['unavailable', 'busy', 'deadline-exceeded'])

/** May the same question have another answer a moment later? */
export function isTransient(error: unknown): boolean {
  if (!isHoldfastError(error)) return false
  return transientCodes.has(error.code) || outcomeOf(error) === 'unknown'
}
