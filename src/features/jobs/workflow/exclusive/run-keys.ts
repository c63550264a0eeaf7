/**
 * Keeps the tickets of a run in line with its function: it requests the keys that sections need, and releases the others.
 *
 * An open section can lack its key, because a fork or a repair replays a grant that has been released since. The key is then
 * requested again, and the calls of that section wait for it. So does a compensation whose section has released its key (`undo-keys.ts`).
 *
 * A *section* is one call of `flow.exclusive`, and exists only in the replay (`sections.ts`). A *ticket* is one request for its key, and
 * is stored in the run's journal (`tickets.ts`). Each request or release is stored there first, and then sent to the key's arbiter
 * (`arbiter.ts`), which appends its answer to the journal. `recover` sends again what a crash may have left unsent.
 */
import { StoreBusyError } from '../../../../core/errors/errors.ts'
import { toJobError } from '../../core/values.ts'
import { inBatches } from '../children/child-client.ts'
import type { Call } from '../replay/call.ts'
import { cleanupPrefix } from '../replay/entries.ts'
import type { Replay } from '../replay/replay.ts'
import type { Journal } from '../worker/journal.ts'
import { type RunContext, retryWhileLeased } from '../worker/run-context.ts'
import { startArbiter } from './arbiter.ts'
import { getKeyStore, type KeyStore, keyOf } from './key-store.ts'
import { type Section, withOuter } from './sections.ts'
import type { Ticket, Tickets } from './tickets.ts'
import { planUndoKeys } from './undo-keys.ts'

/**
 * A waiter repeats its request at doubling intervals within these times. That restores a request which a failover has lost,
 * and starts an arbiter if all have stopped.
 */
const repeatMs = { from: 60_000, until: 86_400_000 } as const

/** The calls that the worker is executing. */
type Busy = ReadonlyMap<Call, unknown>

export class RunKeys {
  readonly #replay: Replay
  readonly #tickets: Tickets
  readonly #heldBack = new Set<Call>()

  constructor(replay: Replay) {
    this.#replay = replay
    this.#tickets = replay.history.tickets
  }

  get isInUse(): boolean {
    return (
      this.#replay.sections.byCall.size > 0 ||
      this.hasTickets ||
      this.#tickets.lastReleased.length > 0
    )
  }

  get hasTickets(): boolean {
    return this.#tickets.open.size > 0
  }

  /** When a waiting run should wake although no answer has come. */
  nextRepeatMs(nowMs: number): number {
    let nextMs = Number.POSITIVE_INFINITY
    for (const { state, atMs, dueAtMs = 0 } of this.#tickets.open.values()) {
      if (state !== 'requested') continue
      const sinceMs = nowMs - (dueAtMs <= nowMs ? Math.max(atMs, dueAtMs) : atMs)
      if (sinceMs < repeatMs.until)
        nextMs = Math.min(nextMs, nowMs + Math.max(repeatMs.from, sinceMs))
      if (dueAtMs > nowMs) nextMs = Math.min(nextMs, dueAtMs + repeatMs.from)
    }
    return nextMs
  }

  /** Whether the call must wait for the key of a section around it. `takeAdmitted` returns it later. */
  holdsBack(call: Call): boolean {
    if (!this.#mustWait(call)) return false
    this.#heldBack.add(call)
    return true
  }

  takeAdmitted(): Call[] {
    const admitted = [...this.#heldBack].filter((call) => !this.#mustWait(call))
    for (const call of admitted) this.#heldBack.delete(call)
    return admitted
  }

  /** Call it first under each lease. The last worker may have been lost between an entry of the journal and its message. */
  async recover(context: RunContext): Promise<void> {
    const { open, lastReleased } = this.#tickets
    const nowMs = context.node.runtime.clock.wallMs()
    const wasInterrupted = context.claim.job.attempt > 1
    const isInDoubt = ({ state, atMs }: Ticket): boolean =>
      state === 'requested' && (wasInterrupted || nowMs - atMs >= repeatMs.from)
    if (wasInterrupted) await sendReleases(context, lastReleased)
    await sendRequests(context, [...open.values()].filter(isInDoubt))
  }

  /**
   * Call it when the function has caught up and matches its history.
   * @returns whether it has written to the journal.
   */
  async reconcile(context: RunContext, journal: Journal, busy: Busy): Promise<boolean> {
    const nowMs = Math.floor(context.node.runtime.clock.wallMs())
    const requested: string[] = []
    let hasAnswered = false
    for (const section of this.#isForward ? this.#replay.sections.active : []) {
      if (this.#isAbandoned(section)) continue
      if (this.#deliverAnswer(section, journal, nowMs)) hasAnswered = true
      else if (this.#lacksTicket(section))
        requested.push(this.#request(context, section, journal, nowMs))
    }
    const unneeded = [...this.#tickets.open.values()].filter((one) => !this.#isNeeded(one, busy))
    if (!hasAnswered && requested.length + unneeded.length === 0) return false
    await this.#release(context, journal, unneeded)
    await this.#sendStored(context, requested)
    return true
  }

  /**
   * Call it before each attempt of a compensation, and after the last.
   * @param calls those that are left to compensate, the next one last.
   * @returns a promise if it requests or releases keys. Call it again after that.
   */
  prepareUndo(
    context: RunContext,
    journal: Journal,
    calls: readonly Call[],
  ): 'ready' | 'waiting' | Promise<undefined> {
    if (!this.isInUse) return 'ready'
    const { toRelease, toRequest, mustWait } = planUndoKeys(this.#replay, calls)
    if (toRelease.length === 0 && toRequest === undefined) return mustWait ? 'waiting' : 'ready'
    return this.#exchangeForUndo(context, journal, toRelease, toRequest)
  }

  /** Call it last before the run ends or continues as new. */
  releaseAll(context: RunContext, journal: Journal): Promise<void> {
    return this.#release(context, journal, [...this.#tickets.open.values()])
  }

  /** Call it when the run has completed. A forgotten `await` would otherwise drop the work of a section silently. */
  reportUnfinished({ node, about }: RunContext): void {
    const [section] = this.#replay.sections.active
    if (section === undefined) return
    node.observer.event('workflowSectionUnfinished', { ...about, key: section.terms.key })
  }

  get #isForward(): boolean {
    return this.#replay.end === undefined && this.#replay.stop === undefined
  }

  /** It belongs to the function, in whose place the `onCancel` handlers now run. */
  #isAbandoned(section: Section): boolean {
    return section.isCleanup !== this.#replay.matcher.isCleanup
  }

  /** A cancelled run keeps its keys to the end, so its `onCancel` handlers enter them. */
  #hasKey({ callKey, isCleanup, terms }: Section): boolean {
    if (this.#tickets.byCall.get(callKey)?.state === 'granted') return true
    if (!isCleanup) return false
    return [...this.#tickets.open.values()].some(
      (ticket) =>
        ticket.state === 'granted' &&
        keyOf(ticket) === terms.key &&
        !ticket.call.startsWith(cleanupPrefix),
    )
  }

  #isWithoutKey(innermost: Section | undefined): boolean {
    for (const section of withOuter(innermost))
      if (section.state === 'open' && !this.#hasKey(section)) return true
    return false
  }

  #mustWait({ section, state }: Call): boolean {
    return (
      section !== undefined && state === 'pending' && this.#isForward && this.#isWithoutKey(section)
    )
  }

  /** Nested keys are requested in their original order. */
  #lacksTicket(section: Section): boolean {
    const { callKey, state, outer } = section
    if (this.#tickets.byCall.has(callKey) || this.#hasKey(section)) return false
    const isAnswered = this.#replay.history.records.get(callKey)?.end !== undefined
    return (state === 'open' || !isAnswered) && !this.#isWithoutKey(outer)
  }

  /** Whether the run must keep this ticket. `reconcile` releases all others. */
  #isNeeded(ticket: Ticket, busy: Busy): boolean {
    const { sections, stop, end } = this.#replay
    const section = sections.byCall.get(ticket.call)
    if (ticket.state === 'refused' || ticket.state === 'void') return false
    // `prepareUndo` releases it, unless a deploy has let the function go on.
    if (ticket.undo) return !this.#isForward
    // A stopping run has yet to replay its `onCancel` handlers. Otherwise a deploy has removed the call.
    if (section === undefined) return stop !== undefined
    const isAbandoned = this.#isAbandoned(section)
    const isGoingOn = this.#isForward && !isAbandoned
    if (section.state === 'waiting') return isGoingOn
    if (ticket.state === 'requested') return isGoingOn && section.state === 'open'
    if (section.state === 'open') return true
    const isFailing = isAbandoned || stop !== undefined || end?.kind === 'threw'
    // The section's function has ended. If its error fails the run, the compensations still need the key.
    if (section.state === 'threw' && isFailing) return true
    // An aborted step is no longer pending, but may still be running.
    const unfinished = [...this.#replay.pending, ...busy.keys()]
    return unfinished.some((call) => !this.#heldBack.has(call) && keepsKey(call, section))
  }

  /** Ends the call of a waiting section as other calls end, so that a replay needs no tickets. */
  #deliverAnswer(section: Section, journal: Journal, atMs: number): boolean {
    const { callKey: key, terms } = section
    if (this.#replay.history.records.get(key)?.end !== undefined) return false
    if (this.#hasKey(section)) {
      journal.add({ type: 'ended', key, atMs, status: 'completed' })
      return true
    }
    if (this.#tickets.byCall.get(key)?.state !== 'refused') return false
    const busy = new StoreBusyError(`the key "${terms.key}" stayed taken for ${terms.waitMs} ms`, {
      details: { key: terms.key },
    })
    journal.add({
      type: 'ended',
      key,
      atMs,
      status: 'failed',
      error: toJobError(busy, 'not-applied'),
    })
    return true
  }

  /** A section that has been entered waits for its key without a limit, because it can no longer throw `busy`. */
  #request({ node }: RunContext, section: Section, journal: Journal, atMs: number): string {
    const { callKey: call, terms, state } = section
    const { calls, history } = this.#replay
    const { permits, waitMs } = terms
    const ticket = node.runtime.random.id('workflow-ticket')
    const hasLimit = state === 'waiting' && waitMs !== undefined
    const storedDueMs = history.records.get(call)?.dueAtMs
    const due = hasLimit ? { dueAtMs: storedDueMs ?? atMs + Math.ceil(waitMs) } : {}
    if (state === 'waiting')
      journal.add({
        type: 'started',
        key: call,
        turn: (calls.get(call) as Call).turn,
        atMs,
        ...due,
      })
    journal.add({ type: 'ticket', ticket, event: 'requested', call, permits, atMs, ...due })
    return ticket
  }

  /** The releases come first, because a call has at most one open ticket. */
  async #exchangeForUndo(
    context: RunContext,
    journal: Journal,
    toRelease: readonly Ticket[],
    section: Section | undefined,
  ): Promise<undefined> {
    await this.#release(context, journal, toRelease)
    if (section === undefined) return undefined
    const { clock, random } = context.node.runtime
    const ticket = random.id('workflow-ticket')
    journal.add({
      type: 'ticket',
      ticket,
      event: 'requested',
      call: section.callKey,
      permits: section.terms.permits,
      atMs: Math.floor(clock.wallMs()),
      undo: true,
    })
    await journal.sync()
    await this.#sendStored(context, [ticket])
    return undefined
  }

  /** Sends the requests with these ids, which the journal must have by now. */
  #sendStored(context: RunContext, ids: readonly string[]): Promise<void> {
    return sendRequests(
      context,
      ids.flatMap((id) => this.#tickets.open.get(id) ?? []),
    )
  }

  /** The journal comes first, so that the run never counts on a key that it has given back. */
  async #release(context: RunContext, journal: Journal, tickets: readonly Ticket[]): Promise<void> {
    for (const { id } of tickets) journal.add({ type: 'ticket', ticket: id, event: 'released' })
    await journal.sync()
    await sendReleases(context, tickets)
  }
}

/**
 * A step that the ended function of a section has left unfinished still needs the key. So does its partial work while its error
 * passes through the steps of a `catch` or `finally`, because only the end of those shows whether the run will compensate it.
 */
function keepsKey(call: Call, ended: Section): boolean {
  if (call.kind !== 'step') return false
  const mayCompensate = ended.state === 'threw' && ended.hasUndo
  if (mayCompensate && call.turn >= ended.endTurn) return true
  return [...withOuter(call.section)].includes(ended)
}

function sendRequests(context: RunContext, tickets: readonly Ticket[]): Promise<void> {
  return sendEach(context, tickets, (store, ticket) => {
    const { id, permits, dueAtMs } = ticket
    const request = { ...context.about, ticket: id, permits, ...(dueAtMs && { dueAtMs }) }
    return store.send(keyOf(ticket), { type: 'request', request })
  })
}

function sendReleases(context: RunContext, tickets: readonly Ticket[]): Promise<void> {
  return sendEach(context, tickets, (store, ticket) => store.release(context.about, ticket))
}

/** Also makes sure that an arbiter will read the messages. */
async function sendEach(
  context: RunContext,
  tickets: readonly Ticket[],
  send: (store: KeyStore, ticket: Ticket) => Promise<void>,
): Promise<void> {
  if (tickets.length === 0) return
  const { node, ttlMs } = context
  const store = getKeyStore(node)
  await inBatches(tickets, (ticket) => retryWhileLeased(context, () => send(store, ticket)))
  await retryWhileLeased(context, () => startArbiter(node, ttlMs))
}
