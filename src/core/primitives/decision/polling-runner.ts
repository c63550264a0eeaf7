/**
 * The implementation of `DecisionRunner`. A decision starts to run here in one of two ways: `open` creates it with this process
 * as its owner, or the poller finds it due and `#claim` takes it over. Both end in `#acquire`, a conditional write that only one
 * process can win. One timer drives the heartbeats of all decisions in flight.
 */
import { errorFields } from '../../errors/describe-error.ts'
import { ClosedError } from '../../errors/errors.ts'
import type { StoredRecord, Taken } from '../../ports/record-store.ts'
import { heldLocks, withoutContext } from '../../runtime/lifecycle/continuation.ts'
import { createDeadlines, type Deadlines } from '../../runtime/lifecycle/deadlines.ts'
import { type Outage, trackOutage } from '../../runtime/lifecycle/outage.ts'
import { type CommitDelay, createCommitDelay } from './commit-delay.ts'
import { decisionSpace, withStoreRetries, writeDocument } from './conditional-write.ts'
import { retainMsDefault, toDecision } from './decision.ts'
import { type DecisionDocument, decodeDocument, pauseEndMs } from './decision-document.ts'
import { DecisionOwnership, type ManagedOwnership } from './decision-ownership.ts'
import {
  type Begun,
  type DecisionKind,
  type DecisionRunner,
  type DecisionRunnerOptions,
  requireDueTimes,
} from './decision-runner.ts'
import { KindSlots } from './kind-slots.ts'
import { type ClaimResult, type Lane, Poller } from './poller.ts'
import { createIndexWriter, type IndexWriter } from './status-index/writer.ts'
import { notifyUnclaimable, type UnclaimableListener } from './unclaimable.ts'
import { WindDown, windDownPollMs } from './wind-down.ts'

type AnyOwnership = ManagedOwnership<unknown, unknown>

interface InFlight {
  lane: Lane
  /** It is cleared on removal, because deleted Map entries can survive the next garbage collection. */
  ownership: AnyOwnership | undefined
}

/** Its public methods are arrow functions, because callers pass them on unbound. */
export class PollingRunner implements DecisionRunner {
  readonly deadlines: Deadlines
  readonly #options: DecisionRunnerOptions
  readonly #owner: string
  /** Gives each write of this process a unique stamp. */
  readonly #stamp: () => string
  readonly #heartbeats: Outage
  readonly #index: IndexWriter
  readonly #commitDelay: CommitDelay
  readonly #windDown: WindDown
  readonly #poller: Poller
  readonly #stopping = new AbortController()
  /** By prefix. */
  readonly #kinds = new Map<string, KindSlots>()
  readonly #inFlight = new Map<string, InFlight>()
  /** The prefixes of `detachFollowUps`. */
  readonly #detached = new Set<string>()
  readonly #unclaimableListeners = new Map<string, UnclaimableListener>()
  readonly #idleWaiters: (() => void)[] = []
  /** The number of acquiring writes in flight. */
  #pendingWrites = 0
  #isDraining = false
  #closeReason: Error | undefined

  constructor(options: DecisionRunnerOptions) {
    const { runtime, records, observer } = options
    const { clock, timers, identity } = runtime
    const { signal } = this.#stopping
    this.deadlines = createDeadlines(clock, timers)
    this.#options = options
    this.#owner = `${identity.machine}/${identity.process}`.slice(-100)
    this.#stamp = createStamper(identity.incarnation.slice(0, 16))
    const polls = trackOutage(options, {
      task: 'takeover of sagas, transactions, webhooks and other due work',
      failedEvent: 'dueDecisionsNotFound',
      signal,
    })
    this.#heartbeats = trackOutage(options, {
      task: 'heartbeat of running sagas, transactions and webhooks',
      signal,
    })
    this.#index = createIndexWriter(options)
    this.#commitDelay = createCommitDelay(runtime, () => this.#countGroupingCommits())
    this.#windDown = new WindDown(observer)
    this.#poller = new Poller({
      runtime,
      observer,
      timeouts: this.deadlines,
      outage: polls,
      pollMs: () => this.#pollIntervalMs(),
      freeSlots: (lane = 'ordinary') => this.#countFreeSlots(lane),
      holdMinMs: records.capabilities.dueStepMs,
      take: (limit, holdMs) => this.#takeDue(limit, holdMs),
      claim: (record) => this.#claim(record),
      findReleased: (key, epoch) => this.#findReleased(key, epoch),
      onUnclaimable: (due) => notifyUnclaimable(this.#unclaimableListeners, due),
      watch: (wake) => records.watch(decisionSpace, wake),
    })
  }

  get isDraining(): boolean {
    return this.#isDraining
  }

  readonly add = <State, Outcome>(typedKind: DecisionKind<State, Outcome>): void => {
    const kind = typedKind as unknown as KindSlots['kind']
    const slots =
      this.#kinds.get(kind.prefix) ??
      new KindSlots(kind, this.#options.runtime, () => this.#poller.onSlotFreed())
    slots.kind = kind
    this.#kinds.set(kind.prefix, slots)
    this.#poller.wake()
  }

  readonly hearOfForeign = (prefix: string, listener: UnclaimableListener): void => {
    this.#unclaimableListeners.set(prefix, listener)
  }

  readonly start = (): void => {
    if (this.#isDraining) throw new ClosedError('the runner of decisions is closed')
    requireDueTimes(this.#options.records)
    this.#poller.start()
  }

  readonly open = async <State, Outcome>(
    { prefix }: { readonly prefix: string },
    id: string,
    stateOf: (isOwned: boolean) => State,
    dueInMs = 0,
    isAwaited = false,
  ): Promise<Begun<State, Outcome>> => {
    const { runtime, records } = this.#options
    const key = prefix + id
    const slots = this.#kinds.get(prefix)
    if (slots === undefined || (this.#isDraining && !slots.kind.opensWhileDraining))
      throw new ClosedError('the runner is stopping and accepts no new work')
    const isDue = dueInMs === 0
    for (;;) {
      const runsHere =
        this.#poller.isStarted() && (isAwaited || this.#windDown.allows(slots.kind, key))
      const fresh = { format: 2, status: 'open', requests: [], stamp: this.#stamp() } as const
      if (isDue && runsHere && this.#hasFreeSlot(slots, 'ordinary')) {
        const document = { ...fresh, epoch: 1, owner: this.#owner, state: stateOf(true) }
        const isCreated = await this.#acquire(slots, 'ordinary', key, document, 'absent')
        if (isCreated) return { status: 'created' }
      } else {
        const pausedUntilMs = pauseEndMs(runtime.clock, dueInMs)
        const document = { ...fresh, epoch: 0, pausedUntilMs, state: stateOf(false) }
        // A runner that is merely full takes the decision when a slot frees up. One that does not poll must wake others.
        const due = { dueInMs, wakes: isDue && (this.#isDraining || !runsHere) }
        const written = await writeDocument(this.#options, key, document, 'absent', due)
        if (written !== undefined) {
          this.#index.record(slots.kind, key, document)
          if (isDue) this.#poller.markWorkAvailable()
          return { status: 'created' }
        }
      }
      const stored = await withStoreRetries(runtime, () => records.get(decisionSpace, key))
      // The record that was in the way has just expired.
      if (stored === undefined) continue
      const decision = toDecision<State, Outcome>(key, decodeDocument(key, stored.value))
      return { status: 'found', decision }
    }
  }

  readonly resume = (key: string, epoch: number): Promise<boolean> => {
    return withoutContext(this.#options.runtime.timers, () => this.#poller.resume(key, epoch))
  }

  readonly detachFollowUps = (prefix: string): void => {
    this.#detached.add(prefix)
  }

  readonly beginFollowUp = (key: string): boolean => {
    const work = this.#inFlight.get(key)
    if (this.#isDraining || work?.lane !== 'ordinary') return true
    const prefix = kindPrefix(key)
    if (!this.#detached.has(prefix)) return true
    const slots = this.#kinds.get(prefix) as KindSlots
    if (!this.#hasFreeSlot(slots, 'recovery')) return false
    slots.release('ordinary')
    slots.take('recovery')
    work.lane = 'recovery'
    this.#poller.onSlotFreed()
    return true
  }

  readonly owned = (key: string): AnyOwnership | undefined => {
    return this.#inFlight.get(key)?.ownership
  }

  readonly running = (): readonly AnyOwnership[] => {
    return [...this.#inFlight.values()].flatMap(({ ownership }) => ownership ?? [])
  }

  readonly windDown = (): void => {
    this.#windDown.hasBegun = true
    this.#poller.pollIn(windDownPollMs)
  }

  readonly mustRelease = (key: string): boolean => {
    if (this.#isDraining) return true
    if (!this.#windDown.hasBegun) return false
    return !this.#windDown.allows(this.#kinds.get(kindPrefix(key))?.kind, key)
  }

  readonly seekAwaited = (): void => {
    if (this.#windDown.hasBegun) this.#poller.pollIn(0)
  }

  readonly interruptIfClosed = (key: string, error: unknown): boolean => {
    return this.#windDown.interruptIfClosed(key, error)
  }

  readonly drain = async (): Promise<void> => {
    this.#isDraining = true
    this.#poller.stop()
    if (this.#isIdle) return
    await new Promise<void>((resolve) => this.#idleWaiters.push(resolve))
  }

  readonly close = async (reason: Error): Promise<void> => {
    this.#closeReason = reason
    this.#stopping.abort(reason)
    const drained = this.drain()
    for (const ownership of this.running()) ownership.stop(reason)
    await drained
    this.deadlines.close()
    await this.#index.close()
  }

  async #takeDue(limit: number, usualHoldMs: number): Promise<Taken> {
    const { records } = this.#options
    // What a stopping process passes over must stay available to the others.
    const holdMs = this.#windDown.hasBegun ? records.capabilities.dueStepMs : usualHoldMs
    const taken = await records.take(decisionSpace, { limit, holdMs })
    // The work whose heartbeat failed may be gone, so that no other heartbeat reports the recovery.
    if (this.#inFlight.size === 0) this.#heartbeats.recovered()
    return taken
  }

  async #findReleased(key: string, epoch: number): Promise<StoredRecord | undefined> {
    const record = await this.#options.records.get(decisionSpace, key)
    if (record === undefined) return undefined
    const document = decodeDocument(key, record.value)
    return document.epoch === epoch && document.status === 'open' ? record : undefined
  }

  async #claim({ key, value, version }: StoredRecord): Promise<ClaimResult> {
    const document = decodeDocument(key, value)
    const slots = this.#kinds.get(kindPrefix(key))
    if (this.#inFlight.has(key) || !this.#windDown.allows(slots?.kind, key)) return 'gone'
    if (slots === undefined || !slots.kind.accepts(document.state, document, key)) return 'foreign'
    const lane = slots.laneOf(document)
    if (!this.#hasFreeSlot(slots, lane)) return lane
    // The new epoch fences the previous owner.
    const next = {
      ...document,
      epoch: document.epoch + 1,
      owner: this.#owner,
      stamp: this.#stamp(),
    }
    const isAcquired = await this.#acquire(slots, lane, key, next, version)
    return isAcquired ? 'claimed' : 'gone'
  }

  /**
   * Writes the document of a new owner, and starts the handler.
   * @returns `false` on a version conflict.
   */
  async #acquire(
    slots: KindSlots,
    lane: Lane,
    key: string,
    document: DecisionDocument,
    expected: bigint | 'absent',
  ): Promise<boolean> {
    const options = this.#options
    const { ttlMs, retainMs = options.retainMs ?? retainMsDefault } = slots.kind
    const sentAtMs = options.runtime.clock.monotonicMs()
    // The slot is taken before the write, so that concurrent claims cannot exceed the limit.
    slots.take(lane)
    this.#pendingWrites += 1
    try {
      const written = await writeDocument(options, key, document, expected, { dueInMs: ttlMs })
      if (written === undefined) {
        slots.release(lane)
        return false
      }
      const ownership = new DecisionOwnership<unknown, unknown>(options, {
        key,
        ttlMs,
        retainMs,
        sentAtMs,
        stamp: this.#stamp,
        heartbeats: this.#heartbeats,
        commitDelay: slots.kind.groupsCommits ? this.#commitDelay : undefined,
        ...written,
      })
      this.#heartbeats.recovered()
      this.#inFlight.set(key, { lane, ownership })
      this.deadlines.add(ownership)
      void heldLocks.leave(() => this.#runHandler(slots, lane, ownership, expected === 'absent'))
      return true
    } catch (error) {
      slots.release(lane)
      throw error
    } finally {
      this.#pendingWrites -= 1
      this.#notifyIfIdle()
    }
  }

  /** Never rejects. */
  async #runHandler(
    slots: KindSlots,
    lane: Lane,
    ownership: AnyOwnership,
    isNew: boolean,
  ): Promise<void> {
    const { key } = ownership
    if (this.#closeReason !== undefined) ownership.stop(this.#closeReason)
    const listing = isNew
      ? this.#index.record(slots.kind, key, ownership)
      : slots.kind.listingOf?.(ownership)
    const endWork = slots.watchForStall(lane, ownership)
    try {
      await slots.kind.work(ownership, isNew)
    } catch (error) {
      // The ownership was lost or the store is unavailable. The next owner resumes from the stored state.
      this.#options.observer.event('decisionInterrupted', { key, ...errorFields(error) })
    }
    endWork?.(ownership.outcome !== undefined)
    // Heartbeats stop after a failure too, so that the lease expires and another process can take over.
    this.deadlines.remove(ownership)
    const work = this.#inFlight.get(key)
    if (work !== undefined) work.ownership = undefined
    this.#inFlight.delete(key)
    // `beginFollowUp` may have moved it to the other lane.
    slots.release(work?.lane ?? lane)
    this.#index.record(slots.kind, key, ownership, listing)
    slots.kind.left?.(ownership)
    if (ownership.leftForMs !== undefined)
      this.#poller.wakeIn(ownership.leftForMs, slots.laneOf(ownership))
    this.#poller.onSlotFreed()
    this.#notifyIfIdle()
  }

  get #isIdle(): boolean {
    return this.#inFlight.size === 0 && this.#pendingWrites === 0
  }

  #notifyIfIdle(): void {
    if (!this.#isIdle) return
    for (const resolve of this.#idleWaiters.splice(0)) resolve()
  }

  #hasFreeSlot(slots: KindSlots, lane: Lane): boolean {
    return !this.#isDraining && slots.freeCount(lane) > 0
  }

  /** Counts only the kinds for which a poll could find something to claim. */
  #countFreeSlots(lane: Lane): number {
    if (this.#isDraining) return 0
    let free = 0
    for (const slots of this.#kinds.values()) {
      const usesLane = lane === 'ordinary' || slots.kind.isRecovery !== undefined
      if (usesLane && this.#windDown.seeks(slots.kind, this.#inFlight))
        free += slots.freeCount(lane)
    }
    return free
  }

  #countGroupingCommits(): number {
    let count = 0
    for (const slots of this.#kinds.values()) if (slots.kind.groupsCommits) count += slots.busyCount
    return count
  }

  #pollIntervalMs(): number {
    let pollMs = this.#windDown.hasBegun ? windDownPollMs : (this.#options.pollMs ?? 5_000)
    for (const { kind } of this.#kinds.values()) pollMs = Math.min(pollMs, kind.ttlMs / 2)
    return pollMs
  }
}

function createStamper(writer: string): () => string {
  let count = 0
  return () => `${writer}.${(++count).toString(36)}`
}

/** The key up to its second slash, such as `saga/place-order/`. */
function kindPrefix(key: string): string {
  return key.slice(0, key.indexOf('/', key.indexOf('/') + 1) + 1)
}
