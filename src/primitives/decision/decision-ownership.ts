/**
 * Ownership of one decision: the right to move its state and to decide it, until somebody with a higher epoch takes
 * over. The right is in the record itself: every write names the version that it replaces, so an owner who was paused
 * past the time is refused at the next write, whatever it believes.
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

/** Each lost race with a request from outside costs one more write; the requests are bounded. */
const racesMax = 100

/** How the runner sees it: something to keep alive, and to stop. */
export interface Owned<State, Outcome> extends Ownership<State, Outcome>, Deadline {
  /** Given up until then. */
  readonly leftForMs: number | undefined
  /** Looks at once for requests, and shows that the owner lives. */
  extend(): Promise<void>
  stop(reason: Error): void
}

export interface OwnershipStart {
  readonly key: string
  readonly document: DecisionDocument
  readonly version: bigint
  readonly ttlMs: number
  readonly retainMs: number
  /** Monotonic time from before the write that made the right. */
  readonly sentAtMs: number
  /** Where a heartbeat that fails is reported. */
  readonly heartbeats?: Outage
  /** A new name for each write. */
  stamp(): string
}

type Change = (from: DecisionDocument, stamp: string) => DecisionDocument

/** A class, since there is one for each saga and webhook: its methods are made once. */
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
  /** Taken over, decided elsewhere, settled or given up: there is nothing to write any more. */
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
    // Never past the end of the right: then it must be known to be over.
    this.atMs = Math.min(nowMs + ttlMs / 3, this.#validUntilMs)
    if (this.#isWriting) return
    const { heartbeats } = this.#start
    const beat = this.extend()
    // Refused: `lose` has told the work. Out of reach: the next turn tries again.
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

  /** A small write: the document stays as it is. If its answer is lost, the next write finds out. */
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
      // Who asks for something may mean the work that follows.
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
   * Writes of one owner go one after the other, since each names the version of the one before. One that lost a race
   * with a request from outside is tried again.
   * @param attempt `true`: done; `false`: again, unless the right has ended.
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

  /** A write shows that the owner lives, too, but moving the due time costs: a third of `ttlMs` can pass without. */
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

  /** Takes over what a request from outside has changed. @returns `false` if it was decided by another caller. */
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
