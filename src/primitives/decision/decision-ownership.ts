/**
 * Ownership of one decision: a lease to change its state and set its outcome, until an owner with a higher epoch takes over.
 * The record itself is the lease. Every write names the version that it replaces, so an owner that was paused and replaced
 * fails at its next write.
 */

import { ClosedError, LeaseLostError } from '../../errors.ts'
import type { Deadline } from '../../runtime/lifecycle/deadlines.ts'
import type { Outage } from '../../runtime/lifecycle/outage.ts'
import {
  type DecisionSite,
  decisionSpace,
  persist,
  type WriteTerms,
  writeDocument,
} from './conditional-write.ts'
import type { Decided, OwnedUntil, Ownership } from './decision-contract.ts'
import { type DecisionDocument, decodeDocument } from './decision-document.ts'

/** Each concurrent request causes one conflict, and the number of requests is bounded. */
const racesMax = 100

/** The runner's view of an ownership, which it renews and can stop. */
export interface Owned<State, Outcome> extends Ownership<State, Outcome>, Deadline {
  /** The `dueInMs` with which the ownership was released. */
  readonly leftForMs: number | undefined
  /** Sends a heartbeat now, and picks up new requests. */
  extend(): Promise<void>
  stop(reason: Error): void
}

export interface OwnershipStart {
  readonly key: string
  readonly document: DecisionDocument
  readonly version: bigint
  readonly ttlMs: number
  readonly retainMs: number
  /** The monotonic time before the write that acquired the ownership. */
  readonly sentAtMs: number
  /** Where a heartbeat that fails is reported. */
  readonly heartbeats?: Outage
  /** Returns a unique id for a write. */
  stamp(): string
}

type Change = (from: DecisionDocument, stamp: string) => DecisionDocument

/** A class, so that the instances for all running sagas and webhooks share their methods. */
export class DecisionOwnership<State, Outcome> implements Owned<State, Outcome> {
  readonly key: string
  before: Deadline | undefined = undefined
  after: Deadline | undefined = undefined
  atMs: number
  stopped: Error | undefined
  leftForMs: number | undefined
  readonly #site: DecisionSite
  readonly #start: OwnershipStart
  readonly #held: WriteTerms
  #document: DecisionDocument
  #version: bigint
  #validUntilMs: number
  /** Set after a takeover, a decision by another caller, `settle` or `giveUp`. No further write is allowed. */
  #isOver = false
  #listener: (() => void) | undefined
  #isWriting = false
  #queue: (() => void)[] | undefined

  constructor(site: DecisionSite, start: OwnershipStart) {
    const { key, ttlMs, sentAtMs, document, version } = start
    this.key = key
    this.atMs = sentAtMs + ttlMs / 3
    this.stopped = undefined
    this.leftForMs = undefined
    this.#site = site
    this.#start = start
    this.#held = { dueInMs: ttlMs }
    this.#document = document
    this.#version = version
    this.#validUntilMs = sentAtMs + ttlMs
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
    this.#listener?.()
  }

  reached(nowMs: number): void {
    const { ttlMs } = this.#start
    if (nowMs >= this.#validUntilMs) this.#lose(`expired after ${ttlMs} ms`)
    if (this.#isOver) {
      this.atMs = nowMs + ttlMs
      return
    }
    // Wake no later than the lease's expiry, so that a loss is detected in time.
    this.atMs = Math.min(nowMs + ttlMs / 3, this.#validUntilMs)
    if (this.#isWriting) return
    const { heartbeats } = this.#start
    const beat = this.extend()
    // `#markLost` has already reported a lost lease. After any other failure the next heartbeat retries.
    void (heartbeats?.watch(beat) ?? beat).then(heartbeats?.recovered, (error: unknown) => {
      if (error !== this.stopped) heartbeats?.failed(error)
    })
  }

  save(state: State, answered: readonly string[] = []): Promise<void> {
    return this.#mustBeOpen(
      (from, stamp) => ({ ...from, stamp, state, requests: without(from, answered) }),
      () => this.#hold(),
    )
  }

  resolve(outcome: Outcome, state: State): Promise<Decided<Outcome>> {
    return this.#decide('resolved', outcome, state, this.#hold())
  }

  async settle(outcome: Outcome, state: State): Promise<Decided<Outcome>> {
    const terms = { dueInMs: 'never', expiresInMs: this.#start.retainMs } as const
    const decided = await this.#decide('settled', outcome, state, terms)
    this.#isOver = true
    return decided
  }

  async giveUp({ state, answered = [], dueInMs }: OwnedUntil<State>): Promise<void> {
    await this.#mustBeOpen(
      (from, stamp) => {
        const requests = without(from, answered)
        return { ...from, stamp, state, requests, owner: undefined }
      },
      // A request that came in the meantime must not wait for the due time.
      ({ requests }) =>
        dueInMs === 0 || requests.length > 0
          ? { dueInMs: 0, wakes: true }
          : { dueInMs: dueInMs ?? 'never' },
    )
    this.#isOver = true
    this.leftForMs = dueInMs
  }

  /** Moves only the due time. If the response is lost, the next write conflicts and reloads the version. */
  async extend(): Promise<void> {
    const before = this.requests.length
    await this.#inTurn(async () => {
      const sentAtMs = this.#site.runtime.clock.monotonicMs()
      const write = { space: decisionSpace, key: this.key, expected: this.#version }
      const version = await this.#site.records.put({ ...write, ...this.#held })
      if (version === undefined) return !(await this.#adopt())
      this.#accept(version, this.#document, sentAtMs, true)
      return true
    })
    if (this.requests.length > before) this.#listener?.()
  }

  async #decide(
    status: 'resolved' | 'settled',
    outcome: Outcome,
    state: State,
    terms: WriteTerms,
  ): Promise<Decided<Outcome>> {
    const change: Change = ({ format, epoch, owner, ...from }, stamp) => {
      const first = from.status === 'open' ? outcome : from.outcome
      const next = { format, status, epoch, stamp, outcome: first, state }
      if (status === 'settled') return { ...next, requests: [] }
      // Pending requests are kept, because they may concern the follow-up work.
      return { ...next, owner, requests: from.requests }
    }
    const won = await this.#write(change, () => terms)
    return { outcome: this.#document.outcome as Outcome, won }
  }

  async #mustBeOpen(change: Change, termsOf: (next: DecisionDocument) => WriteTerms) {
    if (!(await this.#write(change, termsOf))) throw this.stopped
  }

  /** @returns `false` if it was decided by another caller. */
  #write(change: Change, termsOf: (next: DecisionDocument) => WriteTerms): Promise<boolean> {
    return this.#inTurn(async () => {
      const stamp = this.#start.stamp()
      const next = change(this.#document, stamp)
      const sentAtMs = this.#site.runtime.clock.monotonicMs()
      const terms = termsOf(next)
      const written = await writeDocument(this.#site, this.key, next, this.#version, terms)
      if (written === undefined) return !(await this.#adopt())
      this.#accept(written.version, written.document, sentAtMs, terms === this.#held)
      return true
    })
  }

  /**
   * Runs this owner's writes one at a time, because each needs the version of the previous one. It retries a write that
   * conflicted with a new request.
   * @param attempt returns `false` to be retried.
   */
  async #inTurn(attempt: () => Promise<boolean>): Promise<boolean> {
    while (this.#isWriting) {
      await new Promise<void>((resolve) => {
        this.#queue ??= []
        this.#queue.push(resolve)
      })
    }
    if (this.#isOver) throw this.stopped ?? new ClosedError(`"${this.key}" was given up`)
    this.#isWriting = true
    try {
      for (let race = 0; race < racesMax; race += 1) {
        if (await attempt()) return !this.#isOver
      }
      throw this.#lose('met too many conflicting writes')
    } finally {
      this.#isWriting = false
      this.#queue?.shift()?.()
    }
  }

  /** A write renews the lease only when a heartbeat is due, because moving the due time costs more. */
  #hold(): WriteTerms {
    return this.#site.runtime.clock.monotonicMs() < this.atMs ? {} : this.#held
  }

  #accept(version: bigint, document: DecisionDocument, sentAtMs: number, isHeld: boolean): void {
    this.#version = version
    this.#document = document
    if (!isHeld) return
    const { ttlMs } = this.#start
    this.#validUntilMs = sentAtMs + ttlMs
    this.atMs = sentAtMs + ttlMs / 3
  }

  /**
   * Reloads the version and the requests after a conflict.
   * @returns `false` if another caller has set the outcome.
   */
  async #adopt(): Promise<boolean> {
    const { runtime, records } = this.#site
    const stored = await persist(runtime, () => records.get(decisionSpace, this.key))
    if (stored === undefined) throw this.#lose('is gone: the record was deleted')
    const found = decodeDocument(this.key, stored.value)
    if (found.status !== 'open' && this.#document.status === 'open') {
      this.#document = found
      this.#lose('ended: it was decided by another caller')
      return false
    }
    if (found.epoch !== this.epoch || found.owner === undefined) {
      throw this.#lose(`was taken over by epoch ${found.epoch}`)
    }
    this.#version = stored.version
    this.#document = { ...this.#document, requests: found.requests }
    return true
  }

  #lose(reason: string): LeaseLostError {
    const error = new LeaseLostError(`ownership of "${this.key}" (epoch ${this.epoch}) ${reason}`)
    this.#isOver = true
    this.stop(error)
    return error
  }
}

function without(
  from: DecisionDocument,
  answered: readonly string[],
): DecisionDocument['requests'] {
  if (answered.length === 0) return from.requests
  return from.requests.filter(({ id }) => !answered.includes(id))
}
