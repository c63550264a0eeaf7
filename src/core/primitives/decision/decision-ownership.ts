/**
 * Ownership of one decision: a lease to change its state and set its outcome, until an owner with a higher epoch takes over.
 * The record itself is the lease. Every write names the version that it replaces, so an owner that was paused and replaced
 * fails at its next write.
 *
 * The lease is the record's due time: once that passes, another process may claim the decision. With a `ttlMs` of 30 s and a
 * renewal sent at 0 s, the next heartbeat is at 10 s (`atMs`), and without one the lease counts as lost at 30 s
 * (`#validUntilMs`). Both count from the sending of the write, so the owner gives up no later than the store frees the record.
 *
 * Other callers write the same record, so a version conflict has three possible causes, which `#onConflict` tells apart:
 *
 *   the same epoch and still owned   a request was added, or a response was lost: take the new version and retry
 *   no longer open                   another caller has set the outcome: the ownership ends, and `#decide` returns that outcome
 *   another epoch, or no owner       the lease is lost
 *
 * `stopped` and `#hasEnded` are independent. `stopped` asks the work to end, and by itself still allows writes. `#hasEnded`
 * forbids writes, and is also set after an orderly `settle` or `giveUp`. A lost lease sets both.
 */

import { ClosedError, LeaseLostError } from '../../errors/errors.ts'
import { withoutContext } from '../../runtime/lifecycle/continuation.ts'
import type { Deadline } from '../../runtime/lifecycle/deadlines.ts'
import type { Outage } from '../../runtime/lifecycle/outage.ts'
import type { CommitDelay } from './commit-delay.ts'
import {
  type DecisionContext,
  decisionSpace,
  type WriteOptions,
  withStoreRetries,
  writeDocument,
} from './conditional-write.ts'
import { type DecisionDocument, decodeDocument, pauseEndMs } from './decision-document.ts'
import type { Decided, OwnedUntil, Ownership, Proposal } from './types.ts'

/** Each concurrent request causes one conflict, and the number of requests is bounded. */
const conflictsMax = 100
/** Fifty years. A decision that waits for a request keeps a due time, so that `listDue` finds every unfinished one. */
const parkedDueMs = 1_577_880_000_000

/** The runner's view of an ownership, which it renews and can stop. */
export interface ManagedOwnership<State, Outcome> extends Ownership<State, Outcome>, Deadline {
  /** The `dueInMs` with which the ownership was released. */
  readonly leftForMs: number | undefined
  /** Sends a heartbeat now, and picks up new requests. */
  extend(): Promise<void>
  /** Ends the ownership in this process. */
  stop(reason: Error): void
}

export interface OwnershipOptions {
  readonly key: string
  readonly document: DecisionDocument
  readonly version: bigint
  readonly ttlMs: number
  readonly retainMs: number
  /** The monotonic time before the write that acquired the ownership. */
  readonly sentAtMs: number
  /** Where a heartbeat that fails is reported. */
  readonly heartbeats?: Outage
  readonly commitDelay?: CommitDelay | undefined
  /** Returns a unique id for a write. */
  stamp(): string
}

type Change = (from: DecisionDocument, stamp: string) => DecisionDocument

/** A class, so that the instances for all running sagas and webhooks share their methods. */
export class DecisionOwnership<State, Outcome> implements ManagedOwnership<State, Outcome> {
  readonly key: string
  before: Deadline | undefined = undefined
  after: Deadline | undefined = undefined
  atMs: number
  stopped: Error | undefined
  leftForMs: number | undefined
  readonly #context: DecisionContext
  readonly #options: OwnershipOptions
  /** The options of a write that renews the lease. `#write` recognises a renewal by the identity of this object. */
  readonly #renewal: WriteOptions
  #document: DecisionDocument
  #version: bigint
  #validUntilMs: number
  #lastWriteAtMs: number
  /** Set after a takeover, a decision by another caller, `settle` or `giveUp`. No further write is allowed. */
  #hasEnded = false
  #listener: (() => void) | undefined
  #isWriting = false
  /** The writes that wait for their turn in `#serializeWrite`. */
  #queue: (() => void)[] | undefined

  constructor(context: DecisionContext, options: OwnershipOptions) {
    const { key, ttlMs, sentAtMs, document, version } = options
    this.key = key
    this.atMs = sentAtMs + ttlMs / 3
    this.stopped = undefined
    this.leftForMs = undefined
    this.#context = context
    this.#options = options
    this.#renewal = { dueInMs: ttlMs }
    this.#document = document
    this.#version = version
    this.#validUntilMs = sentAtMs + ttlMs
    this.#lastWriteAtMs = sentAtMs
  }

  get epoch(): number {
    return this.#document.epoch
  }

  get state(): State {
    return this.#document.state as State
  }

  get outcome(): Outcome | undefined {
    return this.#document.outcome as Outcome | undefined
  }

  get requests(): DecisionDocument['requests'] {
    return this.#document.requests
  }

  heed(listener: (() => void) | undefined): void {
    this.#listener = listener
  }

  stop(reason: Error): void {
    if (this.stopped !== undefined) return
    this.stopped = reason
    this.#notify()
  }

  /** The listener aborts the signals of user code, which must not see the context of a request that cancels it. */
  #notify(): void {
    if (this.#listener !== undefined) withoutContext(this.#context.runtime.timers, this.#listener)
  }

  /** The runner's shared timer calls this at `atMs`. It detects an expired lease, or sends a heartbeat. */
  reached(nowMs: number): void {
    const { ttlMs } = this.#options
    if (nowMs >= this.#validUntilMs) this.#markLost(`expired after ${ttlMs} ms`)
    if (this.#hasEnded) {
      this.atMs = nowMs + ttlMs
      return
    }
    // Wake no later than the lease's expiry, so that a loss is detected in time.
    this.atMs = Math.min(nowMs + ttlMs / 3, this.#validUntilMs)
    if (this.#isWriting) return
    const { heartbeats } = this.#options
    const heartbeat = this.extend()
    // `#markLost` has already reported a lost lease. After any other failure the next heartbeat retries.
    void (heartbeats?.watch(heartbeat) ?? heartbeat).then(
      heartbeats?.recovered,
      (error: unknown) => {
        if (error !== this.stopped) heartbeats?.failed(error)
      },
    )
  }

  save(state: Proposal<State>, handledRequestIds: readonly string[] = []): Promise<void> {
    return this.#writeOrThrow(
      (from, stamp) => ({
        ...from,
        stamp,
        state: evaluate(state),
        requests: pendingRequests(from, handledRequestIds),
      }),
      () => this.#renewalIfDue(),
    )
  }

  resolve(outcome: Proposal<Outcome>, state: State): Promise<Decided<Outcome>> {
    return this.#decide('resolved', outcome, state, this.#renewalIfDue())
  }

  async settle(outcome: Proposal<Outcome>, state: State): Promise<Decided<Outcome>> {
    const writeOptions = { dueInMs: 'never', expiresInMs: this.#options.retainMs } as const
    const decided = await this.#decide('settled', outcome, state, writeOptions)
    this.#hasEnded = true
    return decided
  }

  async giveUp({
    state,
    answered: handledRequestIds = [],
    dueInMs,
  }: OwnedUntil<State>): Promise<void> {
    const { records, runtime } = this.#context
    const pausedUntilMs = pauseEndMs(runtime.clock, dueInMs)
    await this.#writeOrThrow(
      (from, stamp) => {
        const requests = pendingRequests(from, handledRequestIds)
        return { ...from, stamp, state, requests, owner: undefined, pausedUntilMs }
      },
      ({ requests }) => {
        // A request that came in the meantime must not wait for the due time.
        if (dueInMs === 0 || requests.length > 0) return { dueInMs: 0, wakes: true }
        if (dueInMs !== undefined) return { dueInMs }
        return { dueInMs: records.listDue ? parkedDueMs : 'never' }
      },
    )
    this.#hasEnded = true
    this.leftForMs = dueInMs
  }

  /** Moves only the due time. If the response is lost, the next write conflicts and reloads the version. */
  async extend(): Promise<void> {
    const before = this.requests.length
    await this.#serializeWrite(async () => {
      const sentAtMs = this.#context.runtime.clock.monotonicMs()
      const write = { space: decisionSpace, key: this.key, expected: this.#version }
      const version = await this.#context.records.put({ ...write, ...this.#renewal })
      if (version === undefined) return this.#onConflict()
      this.#recordWrite(version, this.#document, sentAtMs, true)
      return 'done'
    })
    if (this.requests.length > before) this.#notify()
  }

  async #decide(
    status: 'resolved' | 'settled',
    outcome: Proposal<Outcome>,
    state: State,
    writeOptions: WriteOptions,
  ): Promise<Decided<Outcome>> {
    const change: Change = ({ format, epoch, owner, ...from }, stamp) => {
      const proposed = evaluate(outcome)
      // The first outcome is final, so settling a resolved decision keeps the stored one.
      const first = from.status === 'open' ? proposed : from.outcome
      const next = { format, status, epoch, stamp, outcome: first, state }
      if (status === 'settled') return { ...next, requests: [] }
      // Pending requests are kept, because they may concern the follow-up work.
      return { ...next, owner, requests: from.requests }
    }
    const won = await this.#write(change, () => writeOptions)
    return { outcome: this.#document.outcome as Outcome, won }
  }

  async #writeOrThrow(change: Change, optionsFor: (next: DecisionDocument) => WriteOptions) {
    const isWritten = await this.#write(change, optionsFor)
    if (!isWritten) throw this.stopped
  }

  /**
   * Applies `change` to the current document and stores the result. `change` runs again after each conflict.
   * @returns `false` if another caller has set the outcome, or if the lease expired during the write. The exception is a stored
   * write that gives up the ownership: it returns `true` even after the expiry, because it needs no lease afterwards and no
   * later owner would report what it did.
   */
  async #write(
    change: Change,
    optionsFor: (next: DecisionDocument) => WriteOptions,
  ): Promise<boolean> {
    let isReleased = false
    const isOwner = await this.#serializeWrite(async () => {
      const { clock } = this.#context.runtime
      const delay = this.#options.commitDelay?.(clock.monotonicMs() - this.#lastWriteAtMs)
      if (delay !== undefined) await delay
      const stamp = this.#options.stamp()
      const next = change(this.#document, stamp)
      const sentAtMs = clock.monotonicMs()
      this.#lastWriteAtMs = sentAtMs
      const writeOptions = optionsFor(next)
      const written = await writeDocument(
        this.#context,
        this.key,
        next,
        this.#version,
        writeOptions,
      )
      if (written === undefined) return this.#onConflict()
      this.#recordWrite(written.version, written.document, sentAtMs, writeOptions === this.#renewal)
      isReleased = next.owner === undefined
      return 'done'
    })
    return isOwner || isReleased
  }

  /**
   * Runs this owner's writes one at a time, because each needs the version of the previous one. It retries a write that
   * conflicted with a new request.
   * @returns whether this process is still the owner.
   */
  async #serializeWrite(attempt: () => Promise<'done' | 'retry'>): Promise<boolean> {
    while (this.#isWriting) {
      await new Promise<void>((resolve) => {
        this.#queue ??= []
        this.#queue.push(resolve)
      })
    }
    if (this.#hasEnded) throw this.stopped ?? new ClosedError(`"${this.key}" was given up`)
    this.#isWriting = true
    try {
      for (let conflict = 0; conflict < conflictsMax; conflict += 1) {
        const result = await attempt()
        if (result === 'done') return !this.#hasEnded
      }
      throw this.#markLost('met too many conflicting writes')
    } finally {
      this.#isWriting = false
      this.#queue?.shift()?.()
    }
  }

  /** A write renews the lease only when a heartbeat is due, because moving the due time costs more. */
  #renewalIfDue(): WriteOptions {
    // Not `atMs`, which also advances when a heartbeat is skipped because of a write.
    const dueAtMs = this.#validUntilMs - (2 * this.#options.ttlMs) / 3
    return this.#context.runtime.clock.monotonicMs() < dueAtMs ? {} : this.#renewal
  }

  #recordWrite(
    version: bigint,
    document: DecisionDocument,
    sentAtMs: number,
    isRenewed: boolean,
  ): void {
    this.#version = version
    this.#document = document
    if (!isRenewed) return
    const { ttlMs } = this.#options
    this.#validUntilMs = sentAtMs + ttlMs
    this.atMs = sentAtMs + ttlMs / 3
  }

  /** Reloads the version and the requests. If another caller has set the outcome, nothing is left to write. */
  async #onConflict(): Promise<'done' | 'retry'> {
    const { runtime, records } = this.#context
    const stored = await withStoreRetries(runtime, () => records.get(decisionSpace, this.key))
    if (stored === undefined) throw this.#markLost('is gone: the record was deleted')
    const latest = decodeDocument(this.key, stored.value)
    if (latest.status !== 'open' && this.#document.status === 'open') {
      this.#document = latest
      this.#markLost('ended: it was decided by another caller')
      return 'done'
    }
    if (latest.epoch !== this.epoch || latest.owner === undefined) {
      throw this.#markLost(`was taken over by epoch ${latest.epoch}`)
    }
    this.#version = stored.version
    this.#document = { ...this.#document, requests: latest.requests }
    return 'retry'
  }

  #markLost(reason: string): LeaseLostError {
    const error = new LeaseLostError(`ownership of "${this.key}" (epoch ${this.epoch}) ${reason}`)
    this.#hasEnded = true
    this.stop(error)
    return error
  }
}

function evaluate<Value>(proposal: Proposal<Value>): Value {
  return typeof proposal === 'function' ? (proposal as () => Value)() : proposal
}

function pendingRequests(
  from: DecisionDocument,
  handledRequestIds: readonly string[],
): DecisionDocument['requests'] {
  if (handledRequestIds.length === 0) return from.requests
  return from.requests.filter(({ id }) => !handledRequestIds.includes(id))
}
