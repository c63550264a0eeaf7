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
} from '../../../errors.ts'
import type { SqlBatch, SqlOutcome } from '../../sql.ts'
import { type BatchRunner, type BatchVerdict, batchRunner } from '../../sqlite/sql-batch.ts'
import { commitFailed, failureKind, provablyAbsent, sqlFailure } from '../../sqlite/sql-failure.ts'
import { type SyncDatabase, sqliteCodes } from '../../sqlite/sqlite.ts'
import { monotonicMs } from '../clock.ts'
import type { Pass } from '../thread-shutdown.ts'
import { fileIdentity, rollback, storeBusy } from './sqlite-open.ts'
import { writeLockBackoff } from './write-lock-backoff.ts'

export interface Work {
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
const carefulTurns = 16

export interface GroupCommitOptions {
  readonly path: string
  database: SyncDatabase
  /** Opens a new connection, when the state of the old one cannot be trusted. */
  reopen(): SyncDatabase
  /** Wraps each pass over the queue, so that a shutdown cannot interrupt it. Default: a direct call. */
  readonly pass?: Pass
  /** Runs inside the transaction, first. If it throws, the writes are refused with that error. */
  afterBegin?(database: SyncDatabase): void
  /**
   * Runs inside the transaction, just before the commit.
   * @returns the addresses to notify, if `hasTopics`.
   */
  beforeCommit(database: SyncDatabase, hinting: boolean): readonly string[]
  /** Notifies other processes after the commit. */
  hint(addresses: readonly string[], topics: ReadonlySet<string>): void
  /** Called after each commit, which has grown the write-ahead log. */
  committed(): void
}

export interface GroupCommit {
  readonly database: SyncDatabase
  readonly idle: boolean
  push(work: Work): void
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
  let queue: Work[] = []
  let wake: NodeJS.Immediate | NodeJS.Timeout | undefined
  const pace = writeLockBackoff()
  let synchronous = ''
  let damaged: CorruptDataError | undefined
  let broken = false
  let careful = 0
  const idleWaiters: (() => void)[] = []

  function plan(delayMs: number): void {
    if (wake !== undefined) return
    const run = (): void => pass(turn)
    wake = delayMs === 0 ? setImmediate(run) : setTimeout(run, delayMs)
  }

  function turn(): void {
    wake = undefined
    if (broken) revive()
    runReads()
    if (queue.length > 0 && !broken) writeTurn()
    if (queue.length > 0) {
      plan(pace.nextDelayMs())
      return
    }
    pace.rested()
    for (const resolve of idleWaiters.splice(0)) resolve()
  }

  /** Reads at the head of the queue need no lock. */
  function runReads(): void {
    let taken = 0
    for (const work of queue) {
      if (broken || work.batch.mode !== 'read') break
      read(work)
      taken++
    }
    if (taken > 0) queue = queue.slice(taken)
  }

  function read(work: Work): void {
    const many = work.batch.statements.length > 1
    try {
      if (many) database.exec('BEGIN')
      const verdict = runner.run(work.batch)
      if (many) rollback(database)
      if (verdict.kind === 'failed' && verdict.error.code === 'busy') {
        broken = true // a statement that met a lock may stay open, and hold one itself
      }
      answer(work, verdict)
    } catch (cause) {
      if (many) rollback(database)
      work.failed(sqlFailure(cause))
    }
  }

  function writeTurn(): void {
    const group = nextGroup(queue)
    if (damaged) {
      drop(group, damaged)
      return
    }
    try {
      begin(group)
    } catch (cause) {
      if (failureKind(cause) === sqliteCodes.busy) {
        waitForLock()
      } else {
        const error = sqlFailure(cause)
        noteDamage(error)
        drop(group, error)
      }
      return
    }
    pace.granted()
    queue = queue.slice(runGroup(group))
  }

  function begin(group: readonly Work[]): void {
    const full = group.some(({ batch }) => batch.mode !== 'read' && batch.durability !== 'relaxed')
    const wanted = full ? 'FULL' : 'NORMAL'
    if (synchronous !== wanted) database.exec(`PRAGMA synchronous = ${wanted}`)
    synchronous = wanted
    database.exec('BEGIN IMMEDIATE')
    try {
      if (fileIdentity(path) !== identity) throw fileReplaced(path)
      options.afterBegin?.(database)
    } catch (cause) {
      rollback(database)
      throw cause
    }
  }

  /** @returns how many batches were settled. Those that must be retried stay in the queue. */
  function runGroup(group: readonly Work[]): number {
    const isBare = careful === 0 || group.length === 1
    if (careful > 0) careful -= 1
    const { verdicts, undone } = runTogether(runner, group, isBare)
    if (undone) return startAgain(group, undone, isBare)
    const ran = group.slice(0, verdicts.length)
    const topics = topicsOf(ran, verdicts)
    let addresses: readonly string[] = []
    try {
      addresses = tellPeers(options, database, topics.size > 0)
      database.exec('COMMIT')
    } catch (cause) {
      return commitRefused(ran, cause)
    }
    for (const [index, verdict] of verdicts.entries()) answer(ran[index], verdict)
    if (topics.size > 0) options.hint(addresses, topics)
    options.committed()
    return ran.length
  }

  /** No COMMIT was attempted, so nothing was applied. A single batch is settled, and a larger group runs again. */
  function startAgain(group: readonly Work[], verdict: BatchVerdict, isBare: boolean): number {
    rollback(database)
    if (verdict.kind === 'failed') noteDamage(verdict.error)
    if (group.length > 1 && !damaged) {
      if (!isBare) return apart(group)
      careful = carefulTurns
      return 0
    }
    for (const work of group) {
      if (damaged) work.failed(damaged)
      else answer(work, verdict)
    }
    return group.length
  }

  function commitRefused(group: readonly Work[], cause: unknown): number {
    rollback(database)
    if (provablyAbsent(cause) && group.length > 1) return apart(group)
    const error = commitFailed(cause)
    for (const work of group) work.failed(forWork(work, error))
    if (error instanceof OutcomeUnknownError) broken = true
    return group.length
  }

  function waitForLock(): void {
    pace.refused()
    const nowMs = monotonicMs()
    const waiting: Work[] = []
    for (const work of queue) {
      if (work.batch.mode === 'read' && !broken) read(work)
      else if (mayWait(work, nowMs)) waiting.push(work)
      else work.failed(storeBusy(path, work.busyMs))
    }
    queue = waiting
  }

  function drop(group: readonly Work[], error: Error): void {
    for (const work of group) {
      if (work.batch.mode === 'read' && !broken) read(work)
      else work.failed(error)
    }
    queue = queue.slice(group.length)
  }

  function noteDamage(error: Error): void {
    if (error instanceof CorruptDataError) damaged ??= error
  }

  /** If the file cannot be reopened, all queued batches fail. */
  function revive(): void {
    try {
      database.close()
      database = options.reopen()
      runner = batchRunner(database)
      synchronous = ''
      broken = false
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
      plan(0)
    },
    drained() {
      return new Promise((resolve) => (queue.length ? idleWaiters.push(resolve) : resolve()))
    },
  }
}

function fileReplaced(path: string): ConfigurationError {
  return new ConfigurationError(
    `"${path}" was removed or replaced while it was open, so this process has stopped writing to it; ` +
      'restart the process',
    { details: { path } },
  )
}

/** Runs batches until their time is up, or until one of them can only be undone with the whole transaction. */
function runTogether(
  runner: BatchRunner,
  group: readonly Work[],
  isBare: boolean,
): { readonly verdicts: readonly BatchVerdict[]; readonly undone?: BatchVerdict } {
  const untilMs = monotonicMs() + groupMs
  const verdicts: BatchVerdict[] = []
  for (const { batch } of group) {
    const verdict = isBare ? runner.runBare(batch) : runner.run(batch)
    verdicts.push(verdict)
    const isLeftOver = isBare && verdict.kind !== 'applied' && batch.mode !== 'read'
    const isLost =
      verdict.kind === 'failed' &&
      (verdict.transactionLost || verdict.error instanceof CorruptDataError)
    if (isLeftOver || isLost) return { verdicts, undone: verdict }
    if (monotonicMs() > untilMs) break
  }
  return { verdicts }
}

function tellPeers(
  { beforeCommit }: GroupCommitOptions,
  database: SyncDatabase,
  hinting: boolean,
): readonly string[] {
  try {
    return beforeCommit(database, hinting)
  } catch {
    return [] // notifications are optional, and COMMIT reports a lost transaction
  }
}

/** A read changes nothing, so its outcome is never unknown. */
function forWork({ batch }: Work, error: HoldfastError): HoldfastError {
  const unanswered = batch.mode === 'read' && error.outcome === 'unknown'
  return unanswered ? new UnavailableError(errorMessage(error)) : error
}

/** @returns 0, because every batch stays in the queue. */
function apart(group: readonly Work[]): number {
  for (const work of group) work.alone = true
  return 0
}

function mayWait(work: Work, nowMs: number): boolean {
  work.busySinceMs ??= nowMs
  return nowMs - work.busySinceMs < work.busyMs
}

function nextGroup(queue: readonly Work[]): readonly Work[] {
  if (queue[0]?.alone) return queue.slice(0, 1)
  const end = queue.findIndex((work, index) => work.alone || index === groupMax)
  return end === -1 ? queue : queue.slice(0, end)
}

function answer(work: Work | undefined, verdict: BatchVerdict): void {
  if (verdict.kind === 'failed') work?.failed(verdict.error)
  else work?.done(verdict.outcome)
}

function topicsOf(group: readonly Work[], verdicts: readonly BatchVerdict[]): ReadonlySet<string> {
  const topics = new Set<string>()
  group.forEach((work, index) => {
    if (verdicts[index]?.kind !== 'applied' || work.batch.mode === 'read') return
    for (const topic of work.batch.hints ?? []) topics.add(topic)
  })
  return topics
}
