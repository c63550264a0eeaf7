/**
 * Schedules SQL batches. A batch waits for earlier batches of its connection, and then for the file's write lock. It runs in
 * one event at the end of its commit window, and its result arrives after a delay. Several writes share a commit, and reads
 * never wait for the lock.
 *
 * A connection is `busy` from `pump` until it has its answer. A write goes through `begin`, then `waitForLock` while another
 * connection is the file's `writer`, then `enterWindow`, which takes the lock, and `commit`, which releases it.
 */
import {
  type HoldfastError,
  OutcomeUnknownError,
  StoreBusyError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { SqlBatch, SqlOutcome } from '../../../core/runtime/sql.ts'
import type { BatchResult } from '../../../core/runtime/sqlite/sql-batch.ts'
import type { Incarnation } from '../machines/incarnation.ts'
import type { Draws } from '../seeded-random.ts'
import type { SimulationContext } from '../simulation-context.ts'
import type { DatabaseFile } from './sql-file.ts'

/** One process's connection to one file. */
export interface Connection {
  readonly owner: Incarnation
  readonly draws: Draws
  readonly busyMs: number
  readonly queue: PendingBatch[]
  queuedBytes: number
  busy: boolean
  closed: boolean
  readonly closing: (() => void)[]
  readonly topics: Map<string, Set<() => void>>
  /** Releases the file and its lock, on close or when the process dies. */
  readonly leave: () => void
}

export interface PendingBatch {
  readonly batch: SqlBatch
  readonly sizeBytes: number
  readonly sinceUs: number
  readonly resolve: (outcome: SqlOutcome) => void
  readonly reject: (error: Error) => void
}

/** The file as the processes of a machine share it. */
export interface SharedFile {
  readonly file: DatabaseFile
  readonly path: string
  readonly connections: Set<Connection>
  /** The connection that holds the write lock. */
  writer: Connection | undefined
}

export interface SqlQueue {
  /** Starts the next queued batch, unless the connection is busy. */
  pump(shared: SharedFile, connection: Connection): void
}

/** Median times, in microseconds. */
export const sqlTimes = {
  read: 40,
  lock: 15,
  commit: 600,
  relaxedCommit: 60,
  answer: 20,
  hint: 150,
} as const
/** The longest interval between two attempts to take the lock. */
export const lockPollUs: number = 5_000

export function createSqlQueue(core: SimulationContext, machine: string): SqlQueue {
  const { scheduler, conditions } = core

  function after(
    connection: Connection,
    baseUs: number,
    kind: string,
    run: () => void,
    digest = 0,
  ): void {
    const delayUs = conditions.diskUs(machine, baseUs, connection.draws)
    scheduler.after(connection.owner, delayUs, kind, run, digest)
  }

  function pump(shared: SharedFile, connection: Connection): void {
    if (connection.busy) return
    const head = connection.queue[0]
    if (head === undefined) {
      for (const closed of connection.closing.splice(0)) closed()
      return
    }
    connection.busy = true
    if (head.batch.mode === 'read') {
      after(connection, sqlTimes.read, 'sql read', () => {
        readOne(shared, connection, head)
        connection.busy = false
        pump(shared, connection)
      })
    } else after(connection, sqlTimes.lock, 'sql begin', () => begin(shared, connection))
  }

  function dequeue(connection: Connection, pending: PendingBatch): void {
    connection.queue.splice(connection.queue.indexOf(pending), 1)
    connection.queuedBytes -= pending.sizeBytes
  }

  function readOne(shared: SharedFile, connection: Connection, pending: PendingBatch): void {
    dequeue(connection, pending)
    const result = shared.file.read(pending.batch)
    if (result.kind === 'failed') pending.reject(result.error)
    else pending.resolve(result.outcome)
  }

  function begin(shared: SharedFile, connection: Connection): void {
    if (shared.writer === undefined) enterWindow(shared, connection)
    else waitForLock(shared, connection, shared.writer)
  }

  function enterWindow(shared: SharedFile, connection: Connection): void {
    shared.writer = connection
    const groupMax = conditions.rough ? 1 + connection.draws.below(8) : 256
    // The group ends before the first read, which must not see the writes that were sent after it.
    const read = connection.queue.findIndex(({ batch }) => batch.mode === 'read')
    const writes = read < 0 ? connection.queue.length : read
    const group = connection.queue.slice(0, Math.min(groupMax, writes))
    for (const pending of group) dequeue(connection, pending)
    const full = group.some(({ batch }) => batch.durability !== 'relaxed')
    const baseUs = full ? sqlTimes.commit : sqlTimes.relaxedCommit
    const start = (): void =>
      after(connection, baseUs, 'sql commit', () => {
        if (!conditions.waitsForDisk(machine, start)) commit(shared, connection, group, full)
      })
    start()
  }

  function waitForLock(shared: SharedFile, connection: Connection, holder: Connection): void {
    const nowUs = scheduler.nowUs()
    // Reads do not wait for a writer: those behind us go first.
    for (const pending of connection.queue.filter(({ batch }) => batch.mode === 'read')) {
      readOne(shared, connection, pending)
    }
    for (const pending of [...connection.queue]) {
      if (pending.sinceUs + connection.busyMs * 1_000 > nowUs) continue
      dequeue(connection, pending)
      pending.reject(busyError(shared.path, holder, connection.busyMs))
    }
    if (connection.queue.length === 0) {
      connection.busy = false
      pump(shared, connection)
      return
    }
    const waitUs = 1 + connection.draws.below(lockPollUs)
    scheduler.after(connection.owner, waitUs, 'sql waited', () => begin(shared, connection))
  }

  function commit(
    shared: SharedFile,
    connection: Connection,
    group: readonly PendingBatch[],
    full: boolean,
  ): void {
    const batches = group.map(({ batch }) => batch)
    const faults = conditions.diskOf(machine)
    const { draws } = connection
    const hits = (share: number): boolean => share > 0 && draws.happens(share)
    let results: readonly BatchResult[]
    if (hits(faults.fullShare))
      results = batches.map(() => failedWith(new UnavailableError(`${shared.path}: no space left`)))
    else if (full && hits(faults.syncFailureShare)) results = commitInDoubt(shared, batches)
    else results = shared.file.write(batches, full)
    shared.writer = undefined
    if (results.some(({ kind }) => kind === 'applied')) {
      core.progress.recordCommit()
      core.recorder?.mark('commit', connection.owner.name, shared.path)
    }
    results.forEach((result, index) => {
      const hints = group[index]?.batch.hints ?? []
      if (result.kind === 'applied' && hints.length > 0) notify(shared, hints)
    })
    after(connection, sqlTimes.answer, 'sql answered', () => {
      results.forEach((result, index) => {
        if (result.kind === 'failed') group[index]?.reject(result.error)
        else group[index]?.resolve(result.outcome)
      })
      connection.busy = false
      pump(shared, connection)
    })
  }

  function notify(shared: SharedFile, topics: readonly string[]): void {
    for (const connection of shared.connections) {
      for (const topic of topics) {
        for (const wake of connection.topics.get(topic) ?? []) {
          if (connection.draws.happens(conditions.hintLoss)) continue
          const deliver = (): void => {
            if (connection.topics.get(topic)?.has(wake)) wake()
          }
          after(connection, sqlTimes.hint, 'hint', deliver)
          if (conditions.rough && connection.draws.happens(1 / 32)) {
            after(connection, sqlTimes.hint * 10, 'hint', deliver)
          }
        }
      }
    }
  }

  return { pump }
}

/** Models a commit whose sync failed. See `DatabaseFile.writeInDoubt`. */
function commitInDoubt(
  { file, path }: SharedFile,
  batches: readonly SqlBatch[],
): readonly BatchResult[] {
  return file
    .writeInDoubt(batches)
    .map((result) =>
      result.kind === 'applied'
        ? failedWith(new OutcomeUnknownError(`${path}: the sync of the commit failed`))
        : result,
    )
}

function failedWith(error: HoldfastError): BatchResult {
  return { kind: 'failed', error, transactionLost: false }
}

export function busyError(path: string, holder: Connection, busyMs: number): StoreBusyError {
  return new StoreBusyError(
    `${path} stayed locked for ${busyMs} ms: ${holder.owner.name} holds the write lock`,
    { details: { path, holder: holder.owner.name, busyMs } },
  )
}
