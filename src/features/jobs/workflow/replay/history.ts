/**
 * The state of a run, built by applying its journal entries in order. Workers, `find` and the operator commands all use it, so
 * they agree on questions of order, such as whether a cancel came before the pivot.
 *
 * Throughout the workflow code, `at` and names that end in `At` are positions in the journal. Times end in `Ms`.
 */
import { FormatTooNewError } from '../../../../core/errors/errors.ts'
import type { JobTags, JournalEntry } from '../../../../core/ports/jobs/stored-job.ts'
import { parseLaterEndKey } from '../../core/parent-notifier.ts'
import type { JobError } from '../../core/types.ts'
import { type ChildEntry, type JobValues, withUnknownOutcome } from '../../core/values.ts'
import { Tickets } from '../exclusive/tickets.ts'
import { CallRecord, type ValueRecord } from './call-record.ts'
import {
  beforeFirstTurn,
  type CallEnd,
  type EffectsEntry,
  type EndedEntry,
  type Entry,
  type FailedEntry,
  type ForkedEntry,
  type ForkPoint,
  firstTurn,
  type Ledger,
  type ParkedEntry,
  progressEntryTypes,
  type RequestEntry,
  type SignalEntry,
  type StartedEntry,
} from './entries.ts'
import type { Repair, Stop } from './repairs.ts'
import { applyCancel, applyCommand, applyParked, applyRepair, applyResume } from './repairs.ts'

export interface Completion {
  readonly at: number
  readonly record: CallRecord
}

/** A signal or a request. */
export interface StoredMessage {
  readonly at: number
  readonly kind: 'signal' | 'request'
  readonly name: string
  readonly atMs: number
  readonly isEmpty: boolean
  isRead: boolean
}

/** The messages of one kind and name are read in FIFO order. */
export const inboxOf = (kind: StoredMessage['kind'], name: string): string => `${kind}:${name}`

export class History {
  readonly stored: JournalEntry[] = []
  /** Steps, waits, children and compensations, by key. */
  readonly records: Map<string, CallRecord> = new Map()
  readonly values: Map<string, ValueRecord> = new Map()
  /** Calls and values, in the order in which they were first stored. */
  readonly order: (CallRecord | ValueRecord)[] = []
  /** In journal order. A completion is superseded if its record has a different `endAt`. */
  readonly completions: Completion[] = []
  readonly messages: Map<number, StoredMessage> = new Map()
  /** The positions of replies, by their keys. */
  readonly replies: Map<string, number> = new Map()
  readonly tagChanges: { readonly at: number; readonly previous: JobTags }[] = []
  /** By the id of each child that the run has begun. */
  readonly children: Map<string, CallRecord> = new Map()
  readonly pivots: Set<CallRecord> = new Set()
  readonly tickets: Tickets = new Tickets()
  /** Set by the cancel or failure that takes effect. Later completions are not delivered. */
  stop: Stop | undefined
  repair: Repair | undefined
  /** Failures after which the function went on, as in `finally`, until a worker has found the steps to repeat. */
  unwound: readonly Repair[] = []
  /** The position of the `resume` entry that has replaced the input. */
  inputAt: number | undefined
  parked: ParkedEntry | undefined
  /** The latest reason for parking, and when the run was first parked for it. */
  parkedSince: Pick<ParkedEntry, 'reason' | 'atMs'> | undefined
  /** A `skip` of calls that the function had not reached, until a worker has acted on it. */
  uncheckedSkip: { readonly at: number; readonly parked: ParkedEntry } | undefined
  /** Set if this run is a fork. `hasFork` says that it has been forked itself. */
  fork: ForkPoint | undefined
  hasFork = false
  /** The first positions of calls that a fork relies on, and that no run compensates. */
  readonly pinned: Set<number> = new Set()
  ledger: Ledger | undefined
  ledgerWrites = 0
  continuations = 0
  /** Overrides the job's metadata. */
  version: number | undefined
  /** The last turn that the function is known to have run. */
  lastExecutedTurn: number = beforeFirstTurn
  effects: EffectsEntry | undefined
  hasOutput = false
  /** After a continuation or fork, `isStrict` and `deadlineAtMs` override the job's metadata. */
  isStrict: boolean | undefined
  deadlineAtMs: number | undefined
  /** The total length of all entries, in characters. */
  textLength = 0
  /** The position of the last entry with a time. The entries after it can be the same in any execution. */
  lastTimedAt = 0
  hasCompensations = false
  hasCleanup = false
  /** Incremented by each operator command, which invalidates any replay in memory. */
  revision = 0
  #untaken: readonly number[] = []
  readonly #id: string
  readonly #codec: Pick<JobValues, 'decodeEntry'>
  readonly #unread = new Map<string, { readonly all: StoredMessage[]; from: number }>()

  constructor(id: string, codec: Pick<JobValues, 'decodeEntry'>) {
    this.#id = id
    this.#codec = codec
  }

  get length(): number {
    return this.stored.length
  }

  get isPastPivot(): boolean {
    for (const pivot of this.pivots) if (pivot.mayHaveEffect) return true
    return false
  }

  /** The id of a child after an operator's `retry` has begun it again. Any other id stays as it is. */
  currentChildId(id: string): string {
    return this.children.get(id)?.child?.id ?? id
  }

  /** Whether this run may have to compensate the call. A fork that release 0.4 made does not share its copied calls. */
  isOwn(record: CallRecord): boolean {
    if (this.pinned.has(record.firstAt)) return false
    return record.shared !== undefined || record.firstAt > (this.fork?.at ?? -1)
  }

  /** A new copy of the entry at this position. */
  read(at: number): Entry {
    return this.#codec.decodeEntry(this.#id, this.stored[at] as JournalEntry) as Entry
  }

  /** A new copy of the result of a step or child, or of the payload that a wait got. */
  resultOf({ end, endAt, signalAt }: CallRecord): unknown {
    if (end !== 'completed' || endAt === undefined) return undefined
    if (signalAt !== undefined) return (this.read(signalAt) as SignalEntry | RequestEntry).payload
    const entry = this.read(endAt) as EndedEntry | ChildEntry
    if (entry.type === 'ended') return entry.result
    return entry.end.status === 'completed' ? entry.end.result : undefined
  }

  /** Includes messages that a wait has consumed in vain, as after a cancel. */
  unreadMessages(untaken: Iterable<number> = this.#untaken): StoredMessage[] {
    const late = this.completions.filter(({ at }) => at > (this.stop?.at ?? Infinity))
    const positions = new Set([...untaken, ...late.map(({ record }) => record.signalAt)])
    return [...this.messages.values()].filter(({ at, isRead }) => !isRead || positions.has(at))
  }

  oldestUnread(inbox: string): StoredMessage | undefined {
    const queue = this.#unread.get(inbox)
    if (queue === undefined) return undefined
    while (queue.all[queue.from]?.isRead) queue.from += 1
    return queue.all[queue.from]
  }

  /** @param decoded saves decoding, if the caller already has the entry. */
  append(stored: JournalEntry, decoded?: Entry): void {
    const entry = decoded ?? (this.#codec.decodeEntry(this.#id, stored) as Entry)
    const at = this.stored.length
    this.#apply(entry, at, stored.key)
    if (progressEntryTypes.has(entry.type)) {
      this.lastExecutedTurn = at
      this.uncheckedSkip = undefined
    }
    if ('atMs' in entry) this.lastTimedAt = at
    this.stored.push(stored)
    this.textLength += stored.value.length
  }

  #apply(entry: Entry, at: number, key: string | undefined): void {
    switch (entry.type) {
      case 'started':
        this.#applyStarted(entry, at)
        break
      case 'failed':
        this.#applyFailed(entry, at)
        break
      case 'ended':
        this.#applyEnded(entry, at)
        break
      case 'child':
        this.#applyChildEnd(entry, at)
        break
      case 'signal':
      case 'request':
        this.#applyMessage(entry, at)
        break
      case 'reply':
        this.replies.set(key as string, at)
        break
      case 'value':
        this.#applyValue(entry, at)
        break
      case 'effects':
        this.effects = entry
        break
      case 'extended':
        this.#applyExtended(entry)
        break
      case 'tagged':
        this.tagChanges.push({ at, previous: entry.previous })
        break
      case 'shared':
        this.#applyShared(entry)
        break
      case 'forked':
        this.#applyForked(entry, at)
        break
      case 'cancel':
        applyCancel(this, at)
        break
      case 'failing':
        this.stop ??= { at, error: entry.error, keys: entry.keys }
        break
      case 'parked':
        applyParked(this, entry)
        break
      case 'resumed':
        this.parked = undefined
        break
      case 'retry':
      case 'skip':
      case 'rollBack':
        applyCommand(this, entry, at)
        break
      case 'resume':
        applyResume(this, entry, at)
        if (!entry.isFollowUp) this.tickets.onResumed()
        break
      case 'ticket':
        this.tickets.apply(entry, at)
        break
      case 'unwound':
      case 'repeatable':
      case 'repeated':
      case 'replaced':
      case 'reattached':
        applyRepair(this, entry, at)
        break
      default:
        this.#applyPassEntry(entry, at, key)
    }
  }

  #applyShared({ ledger }: Extract<Entry, { type: 'shared' }>): void {
    this.ledgerWrites += 1
    if (ledger?.continuations === this.continuations) this.ledger = ledger
  }

  /** The entries with which a pass begins or ends. */
  #applyPassEntry(entry: Entry, at: number, key: string | undefined): void {
    switch (entry.type) {
      case 'continued':
        this.continuations = entry.count
        this.isStrict = entry.isStrict
        this.deadlineAtMs = entry.deadlineAtMs
        break
      case 'version':
        this.version = entry.version
        break
      case 'read':
        this.#untaken = entry.untaken ?? this.#untaken
        if (key === undefined) this.lastExecutedTurn = at
        break
      default:
        throw new FormatTooNewError(
          `run "${this.#id}" has a journal entry of the unknown type "${(entry as Entry).type}"; upgrade this process`,
        )
    }
  }

  #applyExtended({ hasOutput, pinned }: Extract<Entry, { type: 'extended' }>): void {
    this.hasOutput ||= hasOutput === true
    this.hasFork ||= pinned !== undefined
    if (pinned?.continuations !== this.continuations) return
    for (const firstAt of pinned.positions) this.pinned.add(firstAt)
  }

  #getOrCreateRecord(entry: StartedEntry | FailedEntry | EndedEntry, at: number): CallRecord {
    const { key } = entry
    let record = this.records.get(key)
    if (record === undefined) {
      record = new CallRecord(key, at, ('startedAtMs' in entry && entry.startedAtMs) || entry.atMs)
      this.records.set(key, record)
      this.hasCleanup ||= record.isCleanup
      if (record.isUndo) this.hasCompensations = true
      else this.order.push(record)
    }
    record.lastAt = at
    record.hasUndo ||= entry.undo === true
    record.turn ??= entry.turn
    record.shared ??= entry.shared
    record.inheritedId ??= ('id' in entry && entry.id) || entry.originalId
    record.isUndone = false
    return record
  }

  #applyStarted(entry: StartedEntry, at: number): void {
    // The worker finds the cancel before this entry, and does not start the pivot.
    if (entry.pivot && this.stop !== undefined) return
    const record = this.#getOrCreateRecord(entry, at)
    record.dueAtMs = entry.dueAtMs
    if (entry.pivot) this.pivots.add(record)
    if (entry.child === undefined) return
    record.child = entry.child
    this.children.set(entry.child.id, record)
  }

  #applyFailed(entry: FailedEntry, at: number): void {
    const { error, startedAtMs, atMs, retryAtMs } = entry
    const record = this.#getOrCreateRecord(entry, at)
    record.attempts += 1
    if (!entry.uncounted) record[retryAtMs === undefined ? 'crashes' : 'failures'] += 1
    record.dueAtMs = retryAtMs
    record.hasUnknownOutcome = true
    const times = { ...(startedAtMs === undefined ? {} : { startedAtMs }), endedAtMs: atMs }
    record.addError({ attempt: record.attempts, error, ...times })
  }

  #applyEnded(entry: EndedEntry, at: number): void {
    // See `EndedEntry.seen`.
    if (entry.seen !== undefined && (this.completions.at(-1)?.at ?? -1) >= entry.seen) return
    const record = this.#getOrCreateRecord(entry, at)
    // A wait was aborted after its signal had been stored, but before the workflow function got it.
    if (record.signalAt !== undefined) this.#setRead(record.signalAt, false)
    record.signalAt = entry.signal
    record.isEmptySignal = entry.empty === true
    record.wasLost = entry.lost === true
    if (entry.signal !== undefined) this.#setRead(entry.signal, true)
    const isAttempt = record.kind === 'step' && entry.status !== 'cancelled'
    if (isAttempt || record.isUndo) record.attempts += 1
    this.complete(record, at, entry.status, entry.atMs, entry.error)
    if (entry.clean) record.hasUnknownOutcome = false
  }

  /**
   * The end of a child from before `continueAsNew` has no record. A child that was retried reports its later end under another key,
   * which completes the call only if a repair has reattached the child.
   */
  #applyChildEnd({ key, end, atMs }: ChildEntry, at: number): void {
    const later = this.children.has(key) ? undefined : parseLaterEndKey(key)
    const id = later?.childId ?? key
    const record = this.children.get(id)
    if (record === undefined || record.child?.id !== id) return
    if (later !== undefined) {
      if (later.endId === record.previousEndId) return
      record.laterEndAt = at
      if (record.previousEndId === undefined) return
    }
    if (record.end !== undefined) return
    record.hasUnknownOutcome ||= end.status === 'cancelled'
    this.complete(record, at, end.status, atMs, end.status === 'failed' ? end.error : undefined)
  }

  complete(record: CallRecord, at: number, end: CallEnd, atMs: number, error?: JobError): void {
    record.lastAt = at
    record.endAt = at
    record.end = end
    record.endedAtMs = atMs
    record.hasUnknownOutcome ||= error?.outcome === 'unknown' || error?.isLateRefusal === true
    // The function may have branched on a step's outcome, so a refusal that release 0.3 stored stays `not-applied`.
    const isUnknown = record.kind === 'child' ? record.hasUnknownOutcome : error?.isLateRefusal
    record.error = error && isUnknown ? withUnknownOutcome(error) : error
    if (!record.isUndo) this.completions.push({ at, record })
  }

  #applyValue({ key, value, turn }: Extract<Entry, { type: 'value' }>, at: number): void {
    const record = { key, value, turn, firstAt: at, skips: 0, isMovable: false }
    this.values.set(key, record)
    if (key.startsWith('input:')) return
    this.order.push(record)
    this.lastExecutedTurn = at
  }

  #applyMessage(entry: SignalEntry | RequestEntry, at: number): void {
    const { type, name, payload, atMs } = entry
    const message = { at, kind: type, name, atMs, isEmpty: payload === undefined, isRead: false }
    this.messages.set(at, message)
    if ('listedUntilMs' in entry) return
    const queue = this.#unread.get(inboxOf(type, name))
    if (queue === undefined) this.#unread.set(inboxOf(type, name), { all: [message], from: 0 })
    else queue.all.push(message)
  }

  #setRead(at: number, isRead: boolean): void {
    const message = this.messages.get(at)
    if (message === undefined) return // a fork has left it out
    message.isRead = isRead
    const queue = this.#unread.get(inboxOf(message.kind, message.name))
    if (!isRead && queue !== undefined)
      queue.from = Math.min(queue.from, queue.all.lastIndexOf(message))
  }

  /** The turn that made the call before which the run was forked counts as new. */
  #applyForked(entry: ForkedEntry, at: number): void {
    this.fork = { ...entry, at, previous: this.fork }
    this.hasFork = false
    this.tickets.onForked()
    this.isStrict = entry.isStrict
    this.deadlineAtMs = entry.deadlineAtMs
    this.parked = undefined
    const before = this.completions.at(-2)
    const last = this.completions.at(-1)
    this.lastExecutedTurn = last === undefined ? beforeFirstTurn : (before?.at ?? firstTurn)
  }
}
