/**
 * Runs due decisions of every kind, with one runner for each process. It claims decisions that crashed processes left, that
 * were released for later, or that were opened elsewhere, and calls the handler of their kind within its concurrency limit.
 * One timer drives the heartbeats of all decisions in flight.
 */
import { errorFields } from '../../errors/describe-error.ts'
import { CapabilityMissingError, ClosedError } from '../../errors.ts'
import type { Observer } from '../../observability/observer.ts'
import type { RecordStore, StoredRecord } from '../../ports/record-store.ts'
import { type Deadlines, deadlines } from '../../runtime/lifecycle/deadlines.ts'
import { outage } from '../../runtime/lifecycle/outage.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { type DecisionSite, decisionSpace, persist, writeDocument } from './conditional-write.ts'
import { decisionOf, retainMsDefault } from './decision.ts'
import type { Decision, Ownership } from './decision-contract.ts'
import { type DecisionDocument, decodeDocument } from './decision-document.ts'
import { DecisionOwnership, type Owned } from './decision-ownership.ts'
import { dueLooks } from './due-looks.ts'
import { type IndexedKind, indexWriter } from './status-index/writer.ts'

/** One kind of decision, such as the sagas or the webhooks of one name. */
export interface DecisionKind<State, Outcome> extends IndexedKind<State, Outcome> {
  /** Keys are `prefix` and the id: `saga/place-order/`. */
  readonly prefix: string
  /** How many at a time in this process. */
  readonly concurrency: number
  /** Time without a write after which another process may take over. */
  readonly ttlMs: number
  /** How long its tombstones are kept. Default: as the runner says. */
  readonly retainMs?: number | undefined
  /** Returns `false` if this process cannot continue from this state, so that another process takes it. */
  accepts(state: State, record: Pick<DecisionDocument, 'epoch' | 'requests' | 'outcome'>): boolean
  /**
   * Works on a decision until it is settled or released. If it throws, another owner takes over after `ttlMs`.
   * @param isNew this process has just opened the decision.
   */
  work(own: Ownership<State, Outcome>, isNew: boolean): Promise<void>
  /** Called when the decision stops running in this process, for any reason. */
  left?(own: Ownership<State, Outcome>): void
}

export interface DecisionRunnerOptions {
  readonly runtime: Runtime
  readonly records: RecordStore
  readonly observer: Observer
  /** How long tombstones are kept. Default 7 days. */
  readonly retainMs?: number
  /** The poll interval, capped at half of the shortest `ttlMs`. Default 5_000. */
  readonly lookMs?: number
}

export type Begun<State, Outcome> =
  | { readonly status: 'created' }
  | { readonly status: 'found'; readonly decision: Decision<State, Outcome> }

export interface DecisionRunner {
  /** The deadlines of work in flight, which share the runner's timer. */
  readonly deadlines: Deadlines
  /** Whether work in flight should release its decision at the next step. */
  readonly isDraining: boolean
  /** Registers a kind, and replaces any earlier one with the same prefix. */
  add<State, Outcome>(kind: DecisionKind<State, Outcome>): void
  /** Reports decisions under this prefix that stay due across polls and that this process cannot run. */
  hearOfForeign(prefix: string, listener: ForeignListener): void
  /** Starts polling for due decisions. */
  start(): void
  /**
   * Opens a decision, or returns the existing one. It is idempotent. If a slot is free, this process owns it from the
   * start.
   * @param stateOf gives the state to store; `isOwned` says that the work begins at once.
   * @param dueInMs the delay before any process works on it.
   */
  open<State, Outcome>(
    kind: DecisionKind<State, Outcome> | Pick<DecisionKind<State, Outcome>, 'prefix'>,
    id: string,
    stateOf: (isOwned: boolean) => State,
    dueInMs?: number,
  ): Promise<Begun<State, Outcome>>
  /** Returns the ownership of this key if it runs in this process. */
  owned(key: string): Owned<unknown, unknown> | undefined
  running(): readonly Ownership<unknown, unknown>[]
  /** Stops taking new work, and resolves when nothing is in flight. */
  drain(): Promise<void>
  /** Stops the work in flight, and resolves when it has ended. */
  close(reason: Error): Promise<void>
}

type ForeignListener = (due: readonly { readonly key: string; readonly state: unknown }[]) => void

interface Known {
  kind: DecisionKind<unknown, unknown>
  /** The number of decisions that are running or being acquired. */
  busy: number
}

export function decisionRunner(options: DecisionRunnerOptions): DecisionRunner {
  const { runtime, records, observer } = options
  const site: DecisionSite = { runtime, records }
  const { clock, timers, identity } = runtime
  const limits = deadlines(clock, timers)
  const stopping = new AbortController()
  const { polls, heartbeats } = outagesOf(options, stopping.signal)
  const index = indexWriter(options)
  const known = new Map<string, Known>()
  /** Each slot is emptied on removal, because deleted Map entries can survive the next garbage collection. */
  const inFlight = new Map<string, { own: Owned<unknown, unknown> | undefined }>()
  const foreignListeners = new Map<string, ForeignListener>()
  const whenIdle: (() => void)[] = []
  const writer = identity.incarnation.slice(0, 16)
  const owner = `${identity.machine}/${identity.process}`.slice(-100)
  let stamps = 0
  /** The number of acquiring writes in flight. */
  let asking = 0
  let draining = false
  let closedBy: Error | undefined

  const stamp = (): string => {
    stamps += 1
    return `${writer}.${stamps.toString(36)}`
  }
  const isFree = ({ busy, kind }: Known): boolean => !draining && busy < kind.concurrency

  function rest(): void {
    if (inFlight.size === 0 && asking === 0) for (const resolve of whenIdle.splice(0)) resolve()
  }

  /**
   * Writes the document of a new owner, and starts the handler.
   * @returns `false` on a version conflict.
   */
  async function take(
    entry: Known,
    key: string,
    document: DecisionDocument,
    expected: bigint | 'absent',
  ): Promise<boolean> {
    const { ttlMs, retainMs = options.retainMs ?? retainMsDefault } = entry.kind
    const sentAtMs = clock.monotonicMs()
    entry.busy += 1
    asking += 1
    try {
      const written = await writeDocument(site, key, document, expected, { dueInMs: ttlMs })
      if (written === undefined) {
        entry.busy -= 1
        return false
      }
      const start = { key, ttlMs, retainMs, sentAtMs, stamp, heartbeats }
      const own = new DecisionOwnership<unknown, unknown>(site, { ...start, ...written })
      heartbeats.recovered()
      inFlight.set(key, { own })
      limits.add(own)
      void work(entry, own, expected === 'absent')
      return true
    } catch (error) {
      entry.busy -= 1
      throw error
    } finally {
      asking -= 1
      rest()
    }
  }

  /** Never rejects. */
  async function work(entry: Known, own: Owned<unknown, unknown>, isNew: boolean): Promise<void> {
    if (closedBy !== undefined) own.stop(closedBy)
    const listed = isNew ? index.note(entry.kind, own.key, own) : entry.kind.listingOf?.(own)
    try {
      await entry.kind.work(own, isNew)
    } catch (error) {
      // The ownership was lost or the store is unavailable. The next owner resumes from the stored state.
      const { key } = own
      observer.event('decisionInterrupted', { key, ...errorFields(error) })
    }
    // Heartbeats stop after a failure too, so that the lease expires and another process can take over.
    limits.remove(own)
    const slot = inFlight.get(own.key)
    if (slot !== undefined) slot.own = undefined
    inFlight.delete(own.key)
    entry.busy -= 1
    index.note(entry.kind, own.key, own, listed)
    entry.kind.left?.(own)
    if (own.leftForMs !== undefined) looks.dueIn(own.leftForMs)
    looks.slotFreed()
    rest()
  }

  function entryOf(key: string): Known | undefined {
    const end = key.indexOf('/', key.indexOf('/') + 1)
    return known.get(key.slice(0, end + 1))
  }

  const looks = dueLooks({
    runtime,
    observer,
    limits,
    outage: polls,
    lookMs: () => lookMsOf(known.values(), options.lookMs),
    freeSlots: () => (draining ? 0 : freeSlotsOf(known.values())),
    async take(limit, holdMs) {
      const taken = await records.take(decisionSpace, { limit, holdMs })
      // The work whose heartbeat failed may be gone, so that no other heartbeat reports the recovery.
      if (inFlight.size === 0) heartbeats.recovered()
      return taken
    },
    async claim({ key, value, version }: StoredRecord) {
      const document = decodeDocument(key, value)
      const entry = entryOf(key)
      if (inFlight.has(key)) return 'gone'
      if (entry === undefined || !entry.kind.accepts(document.state, document)) return 'foreign'
      if (!isFree(entry)) return 'later'
      const next = { ...document, epoch: document.epoch + 1, owner, stamp: stamp() }
      return (await take(entry, key, next, version)) ? 'claimed' : 'gone'
    },
    passedOver: (due) => tellForeign(foreignListeners, due),
    watch: (wake) => records.watch(decisionSpace, wake),
  })

  const running = (): readonly Owned<unknown, unknown>[] =>
    [...inFlight.values()].flatMap(({ own }) => own ?? [])

  async function drain(): Promise<void> {
    draining = true
    looks.stop()
    if (inFlight.size === 0 && asking === 0) return
    await new Promise<void>((resolve) => {
      whenIdle.push(resolve)
    })
  }

  return {
    deadlines: limits,
    get isDraining() {
      return draining
    },
    add<State, Outcome>(kind: DecisionKind<State, Outcome>) {
      const plain = kind as unknown as DecisionKind<unknown, unknown>
      const entry = known.get(kind.prefix)
      if (entry === undefined) known.set(kind.prefix, { kind: plain, busy: 0 })
      else entry.kind = plain
      looks.soon()
    },
    hearOfForeign: (prefix, listener) => void foreignListeners.set(prefix, listener),
    start() {
      if (draining) throw new ClosedError('the runner of decisions is closed')
      requireDueTimes(records)
      looks.start()
    },
    async open<State, Outcome>(
      { prefix }: { readonly prefix: string },
      id: string,
      stateOf: (isOwned: boolean) => State,
      dueInMs = 0,
    ): Promise<Begun<State, Outcome>> {
      const key = prefix + id
      const entry = known.get(prefix)
      if (entry === undefined || draining)
        throw new ClosedError('the runner is stopping and accepts no new work')
      for (;;) {
        const isOwned = dueInMs === 0 && looks.isStarted() && isFree(entry)
        const fresh = { format: 2, status: 'open', requests: [], stamp: stamp() } as const
        if (isOwned) {
          const document = { ...fresh, epoch: 1, owner, state: stateOf(true) }
          if (await take(entry, key, document, 'absent')) return { status: 'created' }
        } else {
          const document = { ...fresh, epoch: 0, state: stateOf(false) }
          // A runner that is merely full takes the decision when a slot frees up. One that has not started must wake others.
          const terms = { dueInMs, wakes: dueInMs === 0 && !looks.isStarted() }
          if ((await writeDocument(site, key, document, 'absent', terms)) !== undefined) {
            index.note(entry.kind, key, document)
            if (dueInMs === 0) looks.offered()
            return { status: 'created' }
          }
        }
        const stored = await persist(runtime, () => records.get(decisionSpace, key))
        if (stored === undefined) continue
        const decision = decisionOf<State, Outcome>(key, decodeDocument(key, stored.value))
        return { status: 'found', decision }
      }
    },
    owned: (key) => inFlight.get(key)?.own,
    running,
    drain,
    async close(reason) {
      closedBy = reason
      stopping.abort(reason)
      const ending = drain()
      for (const own of running()) own.stop(reason)
      await ending
      limits.close()
      await index.close()
    },
  }
}

function lookMsOf(all: Iterable<Known>, longestMs = 5_000): number {
  let lookMs = longestMs
  for (const { kind } of all) lookMs = Math.min(lookMs, kind.ttlMs / 2)
  return lookMs
}

function freeSlotsOf(all: Iterable<Known>): number {
  let free = 0
  for (const { kind, busy } of all) free += Math.max(0, kind.concurrency - busy)
  return free
}

function outagesOf(context: DecisionRunnerOptions, signal: AbortSignal) {
  const takeover = 'takeover of sagas, transactions, webhooks and other due work'
  const heartbeat = 'heartbeat of running sagas, transactions and webhooks'
  return {
    polls: outage(context, { task: takeover, failedEvent: 'dueDecisionsNotFound', signal }),
    heartbeats: outage(context, { task: heartbeat, signal }),
  }
}

function tellForeign(
  listeners: ReadonlyMap<string, ForeignListener>,
  due: readonly StoredRecord[],
): void {
  const all = due.map(({ key, value }) => ({ key, state: decodeDocument(key, value).state }))
  for (const [prefix, listener] of listeners)
    listener(all.filter(({ key }) => key.startsWith(prefix)))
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
