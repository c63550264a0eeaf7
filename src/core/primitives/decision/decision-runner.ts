/**
 * Runs due decisions of every kind, with one runner for each process. It claims decisions that crashed processes left, that
 * were released for later, or that were opened elsewhere, and calls the handler of their kind within its concurrency limit.
 * One timer drives the heartbeats of all decisions in flight.
 */
import { errorFields } from '../../errors/describe-error.ts'
import { CapabilityMissingError, ClosedError } from '../../errors/errors.ts'
import type { Observer } from '../../observability/observer.ts'
import type { RecordStore, StoredRecord } from '../../ports/record-store.ts'
import { heldLocks, withoutContext } from '../../runtime/lifecycle/continuation.ts'
import { createDeadlines, type Deadlines } from '../../runtime/lifecycle/deadlines.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { type EndCall, StalledCalls } from '../calls/stalled-calls.ts'
import { createCommitDelay } from './commit-delay.ts'
import { decisionSpace, withStoreRetries, writeDocument } from './conditional-write.ts'
import { retainMsDefault, toDecision } from './decision.ts'
import { type DecisionDocument, decodeDocument, pauseEndMs } from './decision-document.ts'
import { DecisionOwnership, type ManagedOwnership } from './decision-ownership.ts'
import { type ClaimResult, createPoller, type Lane } from './poller.ts'
import { createIndexWriter, type IndexedKind } from './status-index/writer.ts'
import type { Decision, Ownership } from './types.ts'
import { notifyUnclaimable, type UnclaimableListener } from './unclaimable.ts'
import { type AwaitedKind, WindDown, windDownPollMs } from './wind-down.ts'

/** One kind of decision, such as the sagas or the webhooks of one name. */
export interface DecisionKind<State, Outcome> extends IndexedKind<State, Outcome>, AwaitedKind {
  /** Keys are `prefix` and the id: `saga/place-order/`. */
  readonly prefix: string
  /** How many at a time in this process. */
  readonly concurrency: number
  /** Work that hangs stops counting towards `concurrency`, so that it cannot stop the other decisions. */
  readonly discountsStalled?: boolean
  /** Time without a write after which another process may take over. */
  readonly ttlMs: number
  /** How long its tombstones are kept. Default: as the runner says. */
  readonly retainMs?: number | undefined
  /** Under load, a write may wait briefly to share its commit. Not for work that holds locks meanwhile. */
  readonly groupsCommits?: boolean
  /** A stopping runner still stores new decisions, for other processes, because the code that it drains may open some. */
  readonly opensWhileDraining?: boolean
  /** Returns `false` if this process cannot continue from this state, so that another process takes it. */
  accepts(
    state: State,
    record: Pick<DecisionDocument, 'epoch' | 'requests' | 'outcome'>,
    key: string,
  ): boolean
  /**
   * If present, takeovers and follow-up work get `concurrency` slots of their own, because new decisions may be waiting for
   * what they hold. It returns whether a decision that was released in this state needs those slots too.
   */
  isRecovery?(state: State): boolean
  /**
   * Works on a decision until it is settled or released. If it throws, another owner takes over after `ttlMs`.
   * @param isNew this process has just opened the decision.
   */
  work(ownership: Ownership<State, Outcome>, isNew: boolean): Promise<void>
  /** Called when the decision stops running in this process, for any reason. */
  left?(ownership: Ownership<State, Outcome>): void
}

export interface DecisionRunnerOptions {
  readonly runtime: Runtime
  readonly records: RecordStore
  readonly observer: Observer
  /** How long tombstones are kept. Default 7 days. */
  readonly retainMs?: number
  /** The poll interval, capped at half of the shortest `ttlMs`. Default 5_000. */
  readonly pollMs?: number
}

export type Begun<State, Outcome> =
  | { readonly status: 'created' }
  | { readonly status: 'found'; readonly decision: Decision<State, Outcome> }

export interface DecisionRunner {
  /** The deadlines of work in flight, which share the runner's timer. */
  readonly deadlines: Deadlines
  /** Whether work in flight should release its decision at the next step. */
  readonly isDraining: boolean
  /** From now on, kinds with `waiters` start work only on decisions that a caller in this process awaits. */
  windDown(): void
  /** Like `isDraining`, but also true for a decision that the runner gives up while it winds down. */
  mustRelease(key: string): boolean
  /** Call it when a caller waits for a decision that does not run here. A runner that winds down then looks for it. */
  seekAwaited(): void
  /** Whether this process's stop has caused the error. If so, it is reported, and the decision is left to other processes. */
  interruptIfClosed(key: string, error: unknown): boolean
  /** Registers a kind, and replaces any earlier one with the same prefix. */
  add<State, Outcome>(kind: DecisionKind<State, Outcome>): void
  /** Reports decisions under this prefix that stay due across polls and that this process cannot run. */
  hearOfForeign(prefix: string, listener: UnclaimableListener): void
  /** Starts polling for due decisions. */
  start(): void
  /**
   * Opens a decision, or returns the existing one. It is idempotent. If a slot is free, this process owns it from the
   * start.
   * @param stateOf gives the state to store; `isOwned` says that the work begins at once.
   * @param dueInMs the delay before any process works on it.
   * @param isAwaited the caller is about to wait for it.
   */
  open<State, Outcome>(
    kind: DecisionKind<State, Outcome> | Pick<DecisionKind<State, Outcome>, 'prefix'>,
    id: string,
    stateOf: (isOwned: boolean) => State,
    dueInMs?: number,
    isAwaited?: boolean,
  ): Promise<Begun<State, Outcome>>
  /**
   * Claims a decision before it is due, unless it has had another owner since this process released it in this epoch.
   * Its work does not run in the caller's async context.
   * @returns whether its work has begun. It never rejects, and a decision that it could not claim keeps its due time.
   */
  resume(key: string, epoch: number): Promise<boolean>
  /** From now on, `beginFollowUp` frees the slot of a decision of this kind, because its callers no longer wait for it. */
  detachFollowUps(prefix: string): void
  /** Moves detached work to a recovery slot. Returns `false` if none is free, and the owner must then release it. */
  beginFollowUp(key: string): boolean
  /** Returns the ownership of this key if it runs in this process. */
  owned(key: string): ManagedOwnership<unknown, unknown> | undefined
  /** Returns the ownerships that run in this process. */
  running(): readonly Ownership<unknown, unknown>[]
  /** Stops taking new work, and resolves when nothing is in flight. */
  drain(): Promise<void>
  /** Stops the work in flight, and resolves when it has ended. */
  close(reason: Error): Promise<void>
}

type Slot = { lane: Lane; ownership: ManagedOwnership<unknown, unknown> | undefined }

interface KindEntry {
  kind: DecisionKind<unknown, unknown>
  /** The number of decisions that are running or being acquired. */
  readonly busy: Record<Lane, number>
  /** Those in ordinary slots that hang. */
  readonly stalled: StalledCalls
}

export function decisionRunner(options: DecisionRunnerOptions): DecisionRunner {
  const { runtime, records, observer } = options
  const { clock, timers, identity } = runtime
  const timeouts = createDeadlines(clock, timers)
  const stopping = new AbortController()
  const { polls, heartbeats } = createOutages(options, stopping.signal)
  const index = createIndexWriter(options)
  const kinds = new Map<string, KindEntry>()
  /** Each slot is emptied on removal, because deleted Map entries can survive the next garbage collection. */
  const inFlight = new Map<string, Slot>()
  const groupCommit = createCommitDelay(runtime, () => countGrouped(kinds.values()))
  const detached = new Set<string>()
  const unclaimableListeners = new Map<string, UnclaimableListener>()
  const idleWaiters: (() => void)[] = []
  const stamp = createStamper(identity.incarnation.slice(0, 16))
  const owner = `${identity.machine}/${identity.process}`.slice(-100)
  /** The number of acquiring writes in flight. */
  let pendingWrites = 0
  let draining = false
  const windDown = new WindDown(observer)
  const isSought = ({ kind }: KindEntry): boolean => !draining && windDown.seeks(kind, inFlight)
  let closeReason: Error | undefined

  const hasFreeSlot = (entry: KindEntry, lane: Lane): boolean =>
    !draining && freeSlotsOf(entry, lane) > 0

  function notifyIfIdle(): void {
    if (inFlight.size + pendingWrites === 0) for (const resolve of idleWaiters.splice(0)) resolve()
  }

  /**
   * Writes the document of a new owner, and starts the handler.
   * @returns `false` on a version conflict.
   */
  async function acquire(
    entry: KindEntry,
    lane: Lane,
    key: string,
    document: DecisionDocument,
    expected: bigint | 'absent',
  ): Promise<boolean> {
    const { ttlMs, retainMs = options.retainMs ?? retainMsDefault } = entry.kind
    const sentAtMs = clock.monotonicMs()
    entry.busy[lane] += 1
    pendingWrites += 1
    try {
      const written = await writeDocument(options, key, document, expected, { dueInMs: ttlMs })
      if (written === undefined) {
        entry.busy[lane] -= 1
        return false
      }
      const commitDelay = entry.kind.groupsCommits ? groupCommit : undefined
      const start = { key, ttlMs, retainMs, sentAtMs, stamp, heartbeats, commitDelay }
      const ownership = new DecisionOwnership<unknown, unknown>(options, { ...start, ...written })
      heartbeats.recovered()
      inFlight.set(key, { lane, ownership })
      timeouts.add(ownership)
      void heldLocks.leave(() => runHandler(entry, lane, ownership, expected === 'absent'))
      return true
    } catch (error) {
      entry.busy[lane] -= 1
      throw error
    } finally {
      pendingWrites -= 1
      notifyIfIdle()
    }
  }

  /** Never rejects. */
  async function runHandler(
    entry: KindEntry,
    lane: Lane,
    ownership: ManagedOwnership<unknown, unknown>,
    isNew: boolean,
  ): Promise<void> {
    if (closeReason !== undefined) ownership.stop(closeReason)
    const listing = isNew
      ? index.record(entry.kind, ownership.key, ownership)
      : entry.kind.listingOf?.(ownership)
    const endWork = watchForStall(entry, lane, ownership)
    try {
      await entry.kind.work(ownership, isNew)
    } catch (error) {
      // The ownership was lost or the store is unavailable. The next owner resumes from the stored state.
      observer.event('decisionInterrupted', { key: ownership.key, ...errorFields(error) })
    }
    endWork?.(ownership.outcome !== undefined)
    // Heartbeats stop after a failure too, so that the lease expires and another process can take over.
    timeouts.remove(ownership)
    const slot = inFlight.get(ownership.key)
    if (slot !== undefined) slot.ownership = undefined
    inFlight.delete(ownership.key)
    entry.busy[slot?.lane ?? lane] -= 1
    index.record(entry.kind, ownership.key, ownership, listing)
    entry.kind.left?.(ownership)
    if (ownership.leftForMs !== undefined)
      poller.wakeIn(ownership.leftForMs, laneOf(entry, ownership))
    poller.onSlotFreed()
    notifyIfIdle()
  }

  async function claim({ key, value, version }: StoredRecord): Promise<ClaimResult> {
    const document = decodeDocument(key, value)
    const entry = kinds.get(kindPrefix(key))
    if (inFlight.has(key) || !windDown.allows(entry?.kind, key)) return 'gone'
    if (entry === undefined || !entry.kind.accepts(document.state, document, key)) return 'foreign'
    const lane = laneOf(entry, document)
    if (!hasFreeSlot(entry, lane)) return lane
    const next = { ...document, epoch: document.epoch + 1, owner, stamp: stamp() }
    return (await acquire(entry, lane, key, next, version)) ? 'claimed' : 'gone'
  }

  const poller = createPoller({
    runtime,
    observer,
    timeouts,
    outage: polls,
    pollMs: () =>
      pollIntervalMs(kinds.values(), windDown.hasBegun ? windDownPollMs : options.pollMs),
    freeSlots: (lane = 'ordinary') => countFreeSlots(kinds.values(), lane, isSought),
    holdMinMs: records.capabilities.dueStepMs,
    async take(limit, usualHoldMs) {
      // What a stopping process passes over must stay available to the others.
      const holdMs = windDown.hasBegun ? records.capabilities.dueStepMs : usualHoldMs
      const taken = await records.take(decisionSpace, { limit, holdMs })
      // The work whose heartbeat failed may be gone, so that no other heartbeat reports the recovery.
      if (inFlight.size === 0) heartbeats.recovered()
      return taken
    },
    claim,
    findReleased: (key, epoch) => findReleased(records, key, epoch),
    onUnclaimable: (due) => notifyUnclaimable(unclaimableListeners, due),
    watch: (wake) => records.watch(decisionSpace, wake),
  })

  const running = (): readonly ManagedOwnership<unknown, unknown>[] =>
    [...inFlight.values()].flatMap(({ ownership }) => ownership ?? [])

  async function drain(): Promise<void> {
    draining = true
    poller.stop()
    if (inFlight.size === 0 && pendingWrites === 0) return
    await new Promise<void>((resolve) => idleWaiters.push(resolve))
  }

  return {
    deadlines: timeouts,
    get isDraining() {
      return draining
    },
    windDown() {
      windDown.hasBegun = true
      poller.pollIn(windDownPollMs)
    },
    mustRelease: (key) =>
      draining || (windDown.hasBegun && !windDown.allows(kinds.get(kindPrefix(key))?.kind, key)),
    seekAwaited: () => (windDown.hasBegun ? poller.pollIn(0) : undefined),
    interruptIfClosed: (key, error) => windDown.interruptIfClosed(key, error),
    add<State, Outcome>(kind: DecisionKind<State, Outcome>) {
      setKind(kinds, kind as unknown as KindEntry['kind'], runtime, poller.onSlotFreed)
      poller.wake()
    },
    hearOfForeign: (prefix, listener) => void unclaimableListeners.set(prefix, listener),
    start() {
      if (draining) throw new ClosedError('the runner of decisions is closed')
      requireDueTimes(records)
      poller.start()
    },
    async open<State, Outcome>(
      { prefix }: { readonly prefix: string },
      id: string,
      stateOf: (isOwned: boolean) => State,
      dueInMs = 0,
      isAwaited = false,
    ): Promise<Begun<State, Outcome>> {
      const key = prefix + id
      const entry = kinds.get(prefix)
      if (entry === undefined || (draining && !entry.kind.opensWhileDraining))
        throw new ClosedError('the runner is stopping and accepts no new work')
      for (;;) {
        const runsHere = poller.isStarted() && (isAwaited || windDown.allows(entry.kind, key))
        const isOwned = dueInMs === 0 && runsHere && hasFreeSlot(entry, 'ordinary')
        const fresh = { format: 2, status: 'open', requests: [], stamp: stamp() } as const
        if (isOwned) {
          const document = { ...fresh, epoch: 1, owner, state: stateOf(true) }
          if (await acquire(entry, 'ordinary', key, document, 'absent'))
            return { status: 'created' }
        } else {
          const pausedUntilMs = pauseEndMs(clock, dueInMs)
          const document = { ...fresh, epoch: 0, pausedUntilMs, state: stateOf(false) }
          // A runner that is merely full takes the decision when a slot frees up. One that does not poll must wake others.
          const writeOptions = { dueInMs, wakes: dueInMs === 0 && (draining || !runsHere) }
          if ((await writeDocument(options, key, document, 'absent', writeOptions)) !== undefined) {
            index.record(entry.kind, key, document)
            if (dueInMs === 0) poller.markWorkAvailable()
            return { status: 'created' }
          }
        }
        const stored = await withStoreRetries(runtime, () => records.get(decisionSpace, key))
        if (stored === undefined) continue
        const decision = toDecision<State, Outcome>(key, decodeDocument(key, stored.value))
        return { status: 'found', decision }
      }
    },
    resume: (key, epoch) => withoutContext(timers, () => poller.resume(key, epoch)),
    detachFollowUps: (prefix) => void detached.add(prefix),
    beginFollowUp(key) {
      const slot = inFlight.get(key)
      if (draining || slot?.lane !== 'ordinary' || !detached.has(kindPrefix(key))) return true
      const entry = kinds.get(kindPrefix(key)) as KindEntry
      if (!hasFreeSlot(entry, 'recovery')) return false
      moveSlot(entry, slot, 'recovery')
      poller.onSlotFreed()
      return true
    },
    owned: (key) => inFlight.get(key)?.ownership,
    running,
    drain,
    async close(reason) {
      closeReason = reason
      stopping.abort(reason)
      const ending = drain()
      for (const ownership of running()) ownership.stop(reason)
      await ending
      timeouts.close()
      await index.close()
    },
  }
}

async function findReleased(
  records: RecordStore,
  key: string,
  epoch: number,
): Promise<StoredRecord | undefined> {
  const record = await records.get(decisionSpace, key)
  if (record === undefined) return undefined
  const document = decodeDocument(key, record.value)
  return document.epoch === epoch && document.status === 'open' ? record : undefined
}

/** Returns a function that gives each write of this process a unique stamp. */
function createStamper(writer: string): () => string {
  let count = 0
  return () => `${writer}.${(++count).toString(36)}`
}

/** The key up to its second slash, such as `saga/place-order/`. */
function kindPrefix(key: string): string {
  return key.slice(0, key.indexOf('/', key.indexOf('/') + 1) + 1)
}

function pollIntervalMs(entries: Iterable<KindEntry>, longestMs = 5_000): number {
  let pollMs = longestMs
  for (const { kind } of entries) pollMs = Math.min(pollMs, kind.ttlMs / 2)
  return pollMs
}

function laneOf(
  { kind }: KindEntry,
  { epoch, owner, outcome, requests, state }: Omit<DecisionDocument, 'format' | 'status' | 'stamp'>,
): Lane {
  if (kind.isRecovery === undefined || epoch === 0) return 'ordinary'
  const isUrgent = owner !== undefined || outcome !== undefined || requests.length > 0
  return isUrgent || kind.isRecovery(state) ? 'recovery' : 'ordinary'
}

function setKind(
  kinds: Map<string, KindEntry>,
  kind: KindEntry['kind'],
  runtime: Runtime,
  onSlotFreed: () => void,
): void {
  const entry = kinds.get(kind.prefix) ?? {
    kind,
    busy: { ordinary: 0, recovery: 0 },
    stalled: new StalledCalls(runtime, onSlotFreed),
  }
  entry.kind = kind
  kinds.set(kind.prefix, entry)
}

function watchForStall(
  { kind, stalled }: KindEntry,
  lane: Lane,
  ownership: Ownership<unknown, unknown>,
): EndCall | undefined {
  if (!kind.discountsStalled || lane !== 'ordinary') return undefined
  return stalled.begin(() => JSON.stringify(ownership.state).length)
}

function freeSlotsOf({ kind, busy, stalled }: KindEntry, lane: Lane): number {
  return Math.max(0, kind.concurrency + (lane === 'ordinary' ? stalled.count : 0) - busy[lane])
}

function moveSlot({ busy }: KindEntry, slot: Slot, lane: Lane): void {
  busy[slot.lane] -= 1
  busy[lane] += 1
  slot.lane = lane
}

function countFreeSlots(
  entries: Iterable<KindEntry>,
  lane: Lane,
  isSought: (entry: KindEntry) => boolean,
): number {
  let free = 0
  for (const entry of entries)
    if ((lane === 'ordinary' || entry.kind.isRecovery) && isSought(entry))
      free += freeSlotsOf(entry, lane)
  return free
}

function countGrouped(entries: Iterable<KindEntry>): number {
  let count = 0
  for (const { kind, busy } of entries)
    if (kind.groupsCommits) count += busy.ordinary + busy.recovery
  return count
}

function createOutages(context: DecisionRunnerOptions, signal: AbortSignal) {
  const takeover = 'takeover of sagas, transactions, webhooks and other due work'
  const heartbeat = 'heartbeat of running sagas, transactions and webhooks'
  return {
    polls: trackOutage(context, { task: takeover, failedEvent: 'dueDecisionsNotFound', signal }),
    heartbeats: trackOutage(context, { task: heartbeat, signal }),
  }
}

/** @throws {CapabilityMissingError} names the feature, what the engine lacks, and what to do. */
export function requireDueTimes(
  { capabilities }: RecordStore,
  feature = 'sagas and other long-running operations',
): void {
  if (capabilities.due) return
  throw new CapabilityMissingError(
    `${feature} need records that become due (capabilities.due), and this engine has none; name another one: holdfast({ records: … })`,
    { details: { port: 'records', property: 'due' } },
  )
}
