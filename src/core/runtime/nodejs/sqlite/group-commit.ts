/**
 * Group commit for one SQLite file. All queued batches run in one transaction with one sync, and are settled after the commit.
 * Many callers thus share the cost of a sync, and none is told of success too early.
 *
 * Savepoints make SQLite copy every page that it changes, and most batches succeed, so a group first runs without them. If a
 * batch is refused or fails, the transaction is rolled back, and the group runs again with a savepoint for each batch.
 *
 * Reads keep their order. A read between two writes runs inside the transaction, and is settled after the commit. Reads
 * overtake writes only while another process holds the write lock.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import {
  ConfigurationError,
  CorruptDataError,
  type HoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../errors/errors.ts'
import type { SqlBatch, SqlOutcome } from '../../sql.ts'
import { type BatchResult, type BatchRunner, batchRunner } from '../../sqlite/sql-batch.ts'
import {
  primaryCode,
  provesNotCommitted,
  toBatchError,
  toCommitError,
} from '../../sqlite/sql-failure.ts'
import { type SyncDatabase, sqliteCodes } from '../../sqlite/sqlite.ts'
import { monotonicMs } from '../clock.ts'
import type { CallGuard } from '../thread-shutdown.ts'
import { fileIdentity, rollback, storeBusyError } from './sqlite-open.ts'
import { writeLockBackoff } from './write-lock-backoff.ts'

export interface QueuedBatch {
  readonly batch: SqlBatch
  readonly busyMs: number
  done(outcome: SqlOutcome): void
  failed(error: unknown): void
  /** When this batch first failed to get the write lock. */
  busySinceMs?: number
  /** Set after a shared transaction has failed, so that the batch is retried in its own. */
  alone?: boolean
}

/** After a batch had to be undone, this many transactions use savepoints from the start. */
const savepointCommits = 16

export interface GroupCommitOptions {
  readonly path: string
  database: SyncDatabase
  /** Opens a new connection, when the state of the old one cannot be trusted. */
  reopen(): SyncDatabase
  /** Wraps each pass over the queue, so that a shutdown cannot interrupt it. Default: a direct call. */
  readonly pass?: CallGuard
  /** Runs inside the transaction, first. If it throws, the writes are refused with that error. */
  afterBegin?(database: SyncDatabase): void
  /**
   * Runs inside the transaction, just before the commit.
   * @returns the addresses to notify, if `hasTopics`.
   */
  beforeCommit(database: SyncDatabase, hasTopics: boolean): readonly string[]
  /** Notifies other processes after the commit. */
  notify(addresses: readonly string[], topics: ReadonlySet<string>): void
  /** Called after each commit, which has grown the write-ahead log. */
  onCommit(): void
}

/** The limits of one transaction, so that other processes can get the write lock. */
const groupMax = 512
const groupMs = 20

export class GroupCommit {
  readonly #options: GroupCommitOptions
  readonly #path: string
  readonly #pass: CallGuard
  readonly #identity: string
  #database: SyncDatabase
  #runner: BatchRunner
  #queue: QueuedBatch[] = []
  #timer: NodeJS.Immediate | NodeJS.Timeout | undefined
  readonly #backoff = writeLockBackoff()
  /** The connection's current `PRAGMA synchronous`, which is set only when it changes. */
  #synchronous = ''
  /** Once set, every write fails with it. */
  #corruption: CorruptDataError | undefined
  /** The connection may hold a lock or a transaction that cannot be ended, so nothing runs on it until it is replaced. */
  #needsReopen = false
  #savepointCommitsLeft = 0
  readonly #idleWaiters: (() => void)[] = []

  constructor(options: GroupCommitOptions) {
    this.#options = options
    const { path, pass = (call) => call() } = options
    this.#path = path
    this.#pass = pass
    this.#identity = fileIdentity(path)
    this.#database = options.database
    this.#runner = batchRunner(this.#database)
  }

  get database(): SyncDatabase {
    return this.#database
  }

  get idle(): boolean {
    return this.#queue.length === 0
  }

  push(work: QueuedBatch): void {
    this.#queue.push(work)
    this.#schedule(0)
  }

  /** Resolves when the queue is empty. */
  drained(): Promise<void> {
    if (this.idle) return Promise.resolve()
    return new Promise((resolve) => this.#idleWaiters.push(resolve))
  }

  #schedule(delayMs: number): void {
    if (this.#timer !== undefined) return
    const run = (): void => this.#pass(() => this.#processQueue())
    this.#timer = delayMs === 0 ? setImmediate(run) : setTimeout(run, delayMs)
  }

  #processQueue(): void {
    this.#timer = undefined
    if (this.#needsReopen) this.#reconnect()
    this.#runReads()
    if (this.#queue.length > 0 && !this.#needsReopen) this.#runWrites()
    if (this.#queue.length > 0) {
      this.#schedule(this.#backoff.nextDelayMs())
      return
    }
    this.#backoff.onIdle()
    for (const resolve of this.#idleWaiters.splice(0)) resolve()
  }

  /** Reads at the head of the queue need no lock. */
  #runReads(): void {
    let taken = 0
    for (const work of this.#queue) {
      if (this.#needsReopen || work.batch.mode !== 'read') break
      this.#read(work)
      taken++
    }
    if (taken > 0) this.#queue = this.#queue.slice(taken)
  }

  #read(work: QueuedBatch): void {
    const many = work.batch.statements.length > 1
    try {
      if (many) this.#database.exec('BEGIN')
      const result = this.#runner.run(work.batch)
      if (many) rollback(this.#database)
      if (result.kind === 'failed' && result.error.code === 'busy') {
        this.#needsReopen = true // a statement that met a lock may stay open, and hold one itself
      }
      settle(work, result)
    } catch (cause) {
      if (many) rollback(this.#database)
      work.failed(toBatchError(cause))
    }
  }

  #runWrites(): void {
    const group = nextGroup(this.#queue)
    if (this.#corruption) {
      this.#failGroup(group, this.#corruption)
      return
    }
    try {
      this.#begin(group)
    } catch (cause) {
      if (primaryCode(cause) === sqliteCodes.busy) {
        this.#waitForLock()
      } else {
        const error = toBatchError(cause)
        this.#recordCorruption(error)
        this.#failGroup(group, error)
      }
      return
    }
    this.#backoff.onAcquired()
    this.#queue = this.#queue.slice(this.#runGroup(group))
  }

  #begin(group: readonly QueuedBatch[]): void {
    const full = group.some(({ batch }) => batch.mode !== 'read' && batch.durability !== 'relaxed')
    const level = full ? 'FULL' : 'NORMAL'
    if (this.#synchronous !== level) this.#database.exec(`PRAGMA synchronous = ${level}`)
    this.#synchronous = level
    this.#database.exec('BEGIN IMMEDIATE')
    try {
      if (fileIdentity(this.#path) !== this.#identity) throw fileReplacedError(this.#path)
      this.#options.afterBegin?.(this.#database)
    } catch (cause) {
      rollback(this.#database)
      throw cause
    }
  }

  /** @returns how many batches were settled. Those that must be retried stay in the queue. */
  #runGroup(group: readonly QueuedBatch[]): number {
    // Bare: without savepoints. A single batch needs none, because its transaction can be rolled back.
    const isBare = this.#savepointCommitsLeft === 0 || group.length === 1
    if (this.#savepointCommitsLeft > 0) this.#savepointCommitsLeft -= 1
    const { results, undone } = runTogether(this.#runner, group, isBare)
    if (undone) return this.#undoGroup(group, undone, isBare)
    const ran = group.slice(0, results.length)
    const topics = collectTopics(ran, results)
    let addresses: readonly string[] = []
    try {
      addresses = findPeers(this.#options, this.#database, topics.size > 0)
      this.#database.exec('COMMIT')
    } catch (cause) {
      return this.#onCommitFailed(ran, cause)
    }
    for (const [index, result] of results.entries()) settle(ran[index], result)
    if (topics.size > 0) this.#options.notify(addresses, topics)
    this.#options.onCommit()
    return ran.length
  }

  /** No COMMIT was attempted, so nothing was applied. A single batch is settled, and a larger group runs again. */
  #undoGroup(group: readonly QueuedBatch[], result: BatchResult, isBare: boolean): number {
    rollback(this.#database)
    if (result.kind === 'failed') this.#recordCorruption(result.error)
    if (group.length > 1 && !this.#corruption) {
      if (!isBare) return retrySeparately(group)
      this.#savepointCommitsLeft = savepointCommits
      return 0
    }
    for (const work of group) {
      if (this.#corruption) work.failed(this.#corruption)
      else settle(work, result)
    }
    return group.length
  }

  #onCommitFailed(group: readonly QueuedBatch[], cause: unknown): number {
    rollback(this.#database)
    if (provesNotCommitted(cause) && group.length > 1) return retrySeparately(group)
    const error = toCommitError(cause)
    for (const work of group) work.failed(errorForBatch(work, error))
    if (error instanceof OutcomeUnknownError) this.#needsReopen = true
    return group.length
  }

  #waitForLock(): void {
    this.#backoff.onBusy()
    const nowMs = monotonicMs()
    const waiting: QueuedBatch[] = []
    for (const work of this.#queue) {
      if (work.batch.mode === 'read' && !this.#needsReopen) this.#read(work)
      else if (mayWait(work, nowMs)) waiting.push(work)
      else work.failed(storeBusyError(this.#path, work.busyMs))
    }
    this.#queue = waiting
  }

  #failGroup(group: readonly QueuedBatch[], error: Error): void {
    for (const work of group) {
      if (work.batch.mode === 'read' && !this.#needsReopen) this.#read(work)
      else work.failed(error)
    }
    this.#queue = this.#queue.slice(group.length)
  }

  #recordCorruption(error: Error): void {
    if (error instanceof CorruptDataError) this.#corruption ??= error
  }

  /** If the file cannot be reopened, all queued batches fail. */
  #reconnect(): void {
    try {
      this.#database.close()
      this.#database = this.#options.reopen()
      this.#runner = batchRunner(this.#database)
      this.#synchronous = ''
      this.#needsReopen = false
    } catch (cause) {
      for (const work of this.#queue) {
        work.failed(new UnavailableError(`"${this.#path}" cannot be opened again`, { cause }))
      }
      this.#queue = []
    }
  }
}

function fileReplacedError(path: string): ConfigurationError {
  return new ConfigurationError(
    `"${path}" was removed or replaced while it was open, so this process has stopped writing to it; ` +
      'restart the process',
    { details: { path } },
  )
}

/** Runs batches until their time is up, or until one of them can only be undone with the whole transaction. */
function runTogether(
  runner: BatchRunner,
  group: readonly QueuedBatch[],
  isBare: boolean,
): { readonly results: readonly BatchResult[]; readonly undone?: BatchResult } {
  const untilMs = monotonicMs() + groupMs
  const results: BatchResult[] = []
  for (const { batch } of group) {
    const result = isBare ? runner.runBare(batch) : runner.run(batch)
    results.push(result)
    const needsRollback = isBare && result.kind !== 'applied' && batch.mode !== 'read'
    const isLost =
      result.kind === 'failed' &&
      (result.transactionLost || result.error instanceof CorruptDataError)
    if (needsRollback || isLost) return { results, undone: result }
    if (monotonicMs() > untilMs) break
  }
  return { results }
}

function findPeers(
  { beforeCommit }: GroupCommitOptions,
  database: SyncDatabase,
  hasTopics: boolean,
): readonly string[] {
  try {
    return beforeCommit(database, hasTopics)
  } catch {
    return [] // notifications are optional, and COMMIT reports a lost transaction
  }
}

/** A read changes nothing, so its outcome is never unknown. */
function errorForBatch({ batch }: QueuedBatch, error: HoldfastError): HoldfastError {
  const isRead = batch.mode === 'read' && error.outcome === 'unknown'
  return isRead ? new UnavailableError(errorMessage(error)) : error
}

/** @returns 0, because every batch stays in the queue. */
function retrySeparately(group: readonly QueuedBatch[]): number {
  for (const work of group) work.alone = true
  return 0
}

function mayWait(work: QueuedBatch, nowMs: number): boolean {
  work.busySinceMs ??= nowMs
  return nowMs - work.busySinceMs < work.busyMs
}

function nextGroup(queue: readonly QueuedBatch[]): readonly QueuedBatch[] {
  if (queue[0]?.alone) return queue.slice(0, 1)
  const end = queue.findIndex((work, index) => work.alone || index === groupMax)
  return end === -1 ? queue : queue.slice(0, end)
}

function settle(work: QueuedBatch | undefined, result: BatchResult): void {
  if (result.kind === 'failed') work?.failed(result.error)
  else work?.done(result.outcome)
}

function collectTopics(
  group: readonly QueuedBatch[],
  results: readonly BatchResult[],
): ReadonlySet<string> {
  const topics = new Set<string>()
  group.forEach((work, index) => {
    if (results[index]?.kind !== 'applied' || work.batch.mode === 'read') return
    for (const topic of work.batch.hints ?? []) topics.add(topic)
  })
  return topics
}
