/**
 * Pending calls to a group, in batches: what arrives while one batch is under way forms the next. A batch that fails is
 * tried again within each call's time, and each call knows whether an attempt may have taken effect.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  CancelledError,
  LimitExceededError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import {
  type CancellableWait,
  cancellableWait,
} from '../../../core/protocols/hosts/raft/cancellable-wait.ts'
import { withoutContext } from '../../../core/runtime/lifecycle/continuation.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'

export interface Call<Item> {
  readonly item: Item
  readonly sizeBytes: number
  /** `once`: after an unknown outcome it must not be tried again. */
  readonly effect: 'none' | 'repeatable' | 'once'
  readonly signal: AbortSignal | undefined
}

export interface PendingCallsOptions<Item, Result> {
  readonly subject: string
  readonly timeoutMs: number
  /** One larger call goes alone. */
  readonly batchBytesMax: number
  /**
   * Changes nothing, so a call that times out here is `not-applied`.
   * @param next the item of the oldest call.
   * @returns sends a batch, and gives one answer for each item.
   */
  prepare(next: Item | undefined): Promise<(items: readonly Item[]) => Promise<readonly Result[]>>
}

interface PendingCall<Item, Result> {
  readonly call: Call<Item>
  readonly wait: CancellableWait<Result>
  /** The attempts that may have taken effect. */
  unknownAttempts: number
}

const callsMax = 10_000
const retryMs = 100

export class PendingCalls<Item, Result> {
  private readonly runtime: Runtime
  private readonly options: PendingCallsOptions<Item, Result>
  private readonly pending = new Set<PendingCall<Item, Result>>()
  private isSending = false
  private failure: unknown

  constructor(runtime: Runtime, options: PendingCallsOptions<Item, Result>) {
    this.runtime = runtime
    this.options = options
  }

  add(call: Call<Item>): Promise<Result> {
    const { subject, timeoutMs } = this.options
    const { signal } = call
    if (signal?.aborted) throw this.waitError('aborted', signal)
    if (this.pending.size >= callsMax)
      throw new LimitExceededError(`${callsMax} calls wait for ${subject} already`)
    const wait = cancellableWait<Result>(
      this.runtime,
      signal ? { timeoutMs, signal } : { timeoutMs },
      (kind) => withOutcome(entry, this.waitError(kind, signal)),
      () => this.pending.delete(entry),
    )
    const entry: PendingCall<Item, Result> = { call, wait, unknownAttempts: 0 }
    this.pending.add(entry)
    if (!this.isSending) void withoutContext(this.runtime.timers, () => this.sendAll())
    return wait.promise
  }

  settled(): Promise<unknown> {
    return Promise.allSettled([...this.pending].map(({ wait }) => wait.promise))
  }

  rejectAll(error: Error): void {
    for (const entry of this.pending) entry.wait.reject(withOutcome(entry, error))
  }

  private waitError(kind: 'timeout' | 'aborted', signal: AbortSignal | undefined): Error {
    if (kind === 'aborted')
      return new CancelledError('the wait was aborted', { cause: signal?.reason })
    const { subject, timeoutMs } = this.options
    const cause = this.failure
    const last = cause === undefined ? '' : `: ${errorMessage(cause)}`
    return new UnavailableError(`${subject} did not answer within ${timeoutMs} ms${last}`, {
      cause,
    })
  }

  private async sendAll(): Promise<void> {
    const { timers } = this.runtime
    this.isSending = true
    while (this.pending.size > 0) {
      await new Promise<void>((resolve) => timers.defer(resolve))
      try {
        const [next] = this.pending
        await this.sendBatch(await this.options.prepare(next?.call.item))
        this.failure = undefined
      } catch (error) {
        this.failure = error
        if (outcomeOf(error) === 'invalid') this.rejectAll(error as Error)
        else await sleep(timers, retryMs, { background: true })
      }
    }
    this.isSending = false
  }

  private async sendBatch(
    send: (items: readonly Item[]) => Promise<readonly Result[]>,
  ): Promise<void> {
    const batch: PendingCall<Item, Result>[] = []
    let bytes = 0
    for (const entry of this.pending) {
      bytes += entry.call.sizeBytes
      if (batch.length > 0 && bytes > this.options.batchBytesMax) break
      entry.unknownAttempts += 1
      batch.push(entry)
    }
    if (batch.length === 0) return
    try {
      const results = await send(batch.map(({ call }) => call.item))
      for (const [index, { wait }] of batch.entries()) wait.resolve(results[index] as Result)
    } catch (error) {
      const outcome = outcomeOf(error)
      for (const entry of batch) {
        if (outcome !== 'unknown') entry.unknownAttempts -= 1
        if (outcome === 'invalid' || (outcome === 'unknown' && entry.call.effect === 'once')) {
          entry.wait.reject(withOutcome(entry, error as Error))
        }
      }
      if (outcome !== 'invalid') throw error
    }
  }
}

function withOutcome<Item, Result>(
  { call, unknownAttempts }: PendingCall<Item, Result>,
  cause: Error,
): Error {
  if (unknownAttempts === 0 || call.effect === 'none' || cause instanceof OutcomeUnknownError)
    return cause
  return new OutcomeUnknownError(`${errorMessage(cause)}; the call may take effect, now or later`, {
    cause,
  })
}
