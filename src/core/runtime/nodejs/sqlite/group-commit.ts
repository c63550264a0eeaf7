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

export interface GroupCommit {
  readonly database: SyncDatabase
  readonly idle: boolean
  push(work: QueuedBatch): void
  /** Resolves when the queue is empty. */
  drained(): Promise<void>
}

/** The limits of one transaction, so that other processes can get the write lock. */
const groupMax = 512
const groupMs = 20

export function groupCommit(options: GroupCommitOptions): GroupCommit {
  const { path, pass = (call) => call() } = options
  const identity = fileIdentity(path)
  let database = options.database
  let runner: BatchRunner = batchRunner(database)
  let queue: QueuedBatch[] = []
  let timer: NodeJS.Immediate | NodeJS.Timeout | undefined
  const backoff = writeLockBackoff()
  let synchronous = ''
  let corruption: CorruptDataError | undefined
  let needsReopen = false
  let savepointCommitsLeft = 0
  const idleWaiters: (() => void)[] = []

  function schedule(delayMs: number): void {
    if (timer !== undefined) return
    const run = (): void => pass(processQueue)
    timer = delayMs === 0 ? setImmediate(run) : setTimeout(run, delayMs)
  }

  function processQueue(): void {
    timer = undefined
    if (needsReopen) reconnect()
    runReads()
    if (queue.length > 0 && !needsReopen) runWrites()
    if (queue.length > 0) {
      schedule(backoff.nextDelayMs())
      return
    }
    backoff.onIdle()
    for (const resolve of idleWaiters.splice(0)) resolve()
  }

  /** Reads at the head of the queue need no lock. */
  function runReads(): void {
    let taken = 0
    for (const work of queue) {
      if (needsReopen || work.batch.mode !== 'read') break
      read(work)
      taken++
    }
    if (taken > 0) queue = queue.slice(taken)
  }

  function read(work: QueuedBatch): void {
    const many = work.batch.statements.length > 1
    try {
      if (many) database.exec('BEGIN')
      const result = runner.run(work.batch)
      if (many) rollback(database)
      if (result.kind === 'failed' && result.error.code === 'busy') {
        needsReopen = true // a statement that met a lock may stay open, and hold one itself
      }
      settle(work, result)
    } catch (cause) {
      if (many) rollback(database)
      work.failed(toBatchError(cause))
    }
  }

  function runWrites(): void {
    const group = nextGroup(queue)
    if (corruption) {
      failGroup(group, corruption)
      return
    }
    try {
      begin(group)
    } catch (cause) {
      if (primaryCode(cause) === sqliteCodes.busy) {
        waitForLock()
      } else {
        const error = toBatchError(cause)
        recordCorruption(error)
        failGroup(group, error)
      }
      return
    }
    backoff.onAcquired()
    queue = queue.slice(runGroup(group))
  }

  function begin(group: readonly QueuedBatch[]): void {
    const full = group.some(({ batch }) => batch.mode !== 'read' && batch.durability !== 'relaxed')
    const level = full ? 'FULL' : 'NORMAL'
    if (synchronous !== level) database.exec(`PRAGMA synchronous = ${level}`)
    synchronous = level
    database.exec('BEGIN IMMEDIATE')
    try {
      if (fileIdentity(path) !== identity) throw fileReplacedError(path)
      options.afterBegin?.(database)
    } catch (cause) {
      rollback(database)
      throw cause
    }
  }

  /** @returns how many batches were settled. Those that must be retried stay in the queue. */
  function runGroup(group: readonly QueuedBatch[]): number {
    const isBare = savepointCommitsLeft === 0 || group.length === 1
    if (savepointCommitsLeft > 0) savepointCommitsLeft -= 1
    const { results, undone } = runTogether(runner, group, isBare)
    if (undone) return undoGroup(group, undone, isBare)
    const ran = group.slice(0, results.length)
    const topics = collectTopics(ran, results)
    let addresses: readonly string[] = []
    try {
      addresses = findPeers(options, database, topics.size > 0)
      database.exec('COMMIT')
    } catch (cause) {
      return onCommitFailed(ran, cause)
    }
    for (const [index, result] of results.entries()) settle(ran[index], result)
    if (topics.size > 0) options.notify(addresses, topics)
    options.onCommit()
    return ran.length
  }

  /** No COMMIT was attempted, so nothing was applied. A single batch is settled, and a larger group runs again. */
  function undoGroup(group: readonly QueuedBatch[], result: BatchResult, isBare: boolean): number {
    rollback(database)
    if (result.kind === 'failed') recordCorruption(result.error)
    if (group.length > 1 && !corruption) {
      if (!isBare) return retrySeparately(group)
      savepointCommitsLeft = savepointCommits
      return 0
    }
    for (const work of group) {
      if (corruption) work.failed(corruption)
      else settle(work, result)
    }
    return group.length
  }

  function onCommitFailed(group: readonly QueuedBatch[], cause: unknown): number {
    rollback(database)
    if (provesNotCommitted(cause) && group.length > 1) return retrySeparately(group)
    const error = toCommitError(cause)
    for (const work of group) work.failed(errorForBatch(work, error))
    if (error instanceof OutcomeUnknownError) needsReopen = true
    return group.length
  }

  function waitForLock(): void {
    backoff.onBusy()
    const nowMs = monotonicMs()
    const waiting: QueuedBatch[] = []
    for (const work of queue) {
      if (work.batch.mode === 'read' && !needsReopen) read(work)
      else if (mayWait(work, nowMs)) waiting.push(work)
      else work.failed(storeBusyError(path, work.busyMs))
    }
    queue = waiting
  }

  function failGroup(group: readonly QueuedBatch[], error: Error): void {
    for (const work of group) {
      if (work.batch.mode === 'read' && !needsReopen) read(work)
      else work.failed(error)
    }
    queue = queue.slice(group.length)
  }

  function recordCorruption(error: Error): void {
    if (error instanceof CorruptDataError) corruption ??= error
  }

  /** If the file cannot be reopened, all queued batches fail. */
  function reconnect(): void {
    try {
      database.close()
      database = options.reopen()
      runner = batchRunner(database)
      synchronous = ''
      needsReopen = false
    } catch (cause) {
      for (const work of queue) {
        work.failed(new UnavailableError(`"${path}" cannot be opened again`, { cause }))
      }
      queue = []
    }
  }

  return {
    get database() {
      return database
    },
    get idle() {
      return queue.length === 0
    },
    push(work) {
      queue.push(work)
      schedule(0)
    },
    drained() {
      return new Promise((resolve) => (queue.length ? idleWaiters.push(resolve) : resolve()))
    },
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
