/**
 * The storage of a test node: the SQLite driver on databases in memory, which outlive a process.
 */

import { ClosedError } from '../../core/errors/errors.ts'
import type { Driver, Port } from '../../core/ports/driver.ts'
import { exclusiveKeysName } from '../../core/ports/jobs/job-store.ts'
import type { Clock } from '../../core/runtime/clock.ts'
import { loadSqlite, type SqliteLibrary } from '../../core/runtime/nodejs/sqlite/sqlite-library.ts'
import { topicSubscribers } from '../../core/runtime/notifier.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { SqlEngine, SqlFile } from '../../core/runtime/sql.ts'
import { requireBatch } from '../../core/runtime/sqlite/sql-limits.ts'
import { sqlite } from '../../drivers/sqlite/driver.ts'
import type { HoldfastOptions } from '../../node/options.ts'
import { type DatabaseFile, databaseFile } from '../simulator/storage/sql-file.ts'

/** The stored work that has not ended. Times are on the wall clock, and infinite if there is none. */
export interface Backlog {
  /** The next due time of a job, workflow, message or saga. */
  readonly dueMs: number
  readonly scheduleDueMs: number
  /** When a workflow run that is parked because of its code is tried again. `dueMs` leaves it out. */
  readonly parkedDueMs: number
  /** Something is leased to a worker, which must be able to send its heartbeats. */
  readonly isRunning: boolean
  /** Jobs wait for a worker, a permit or a rate limit. */
  readonly isWaiting: boolean
}

const workPath = 'work.db'
/** A file keeps one monotonic time, so the ports on the lease clock have their own. */
const leasePath = 'leases.db'
const centuryMs = 100 * 366 * 86_400_000
const never = new Promise<never>(() => {})

const future = (column: string): string => `${column} > ?1 AND ${column} < ?1 + ${centuryMs}`
const backlogSql = `SELECT
  (SELECT min(due_ms) FROM holdfast_queue_delayed WHERE ${future('due_ms')}) AS message,
  (SELECT min(due_ms) FROM holdfast_document WHERE ${future('due_ms')} AND space NOT LIKE '%schedule%/%') AS record,
  (SELECT min(due_ms) FROM holdfast_document WHERE ${future('due_ms')}) AS schedule,
  EXISTS (SELECT 1 FROM holdfast_queue_in_flight) AS running,
  EXISTS (SELECT 1 FROM sqlite_schema WHERE name = 'holdfast_job') AS has_jobs`
/** A key of `flow.exclusive` is checked for as long as it is held, as a parked run is. */
const isRecheck = `(status = 'parked' OR scope LIKE '%${exclusiveKeysName}')`
const jobsSql = `SELECT
  (SELECT min(due) FROM holdfast_job WHERE state IN ('delayed', 'reporting') AND NOT ${isRecheck} AND ${future('due')}) AS due,
  (SELECT min(due) FROM holdfast_job WHERE state = 'delayed' AND ${isRecheck} AND ${future('due')}) AS parked,
  EXISTS (SELECT 1 FROM holdfast_job WHERE state = 'running' AND due >= ?1) AS running,
  EXISTS (SELECT 1 FROM holdfast_job WHERE state IN ('waiting', 'running')) AS waiting`

let library: SqliteLibrary | undefined

function openMemoryFile(path: string): DatabaseFile {
  library ??= loadSqlite()
  const database = library.open(':memory:')
  // Otherwise the temporary table of each RETURNING costs more than its statement.
  database.exec('PRAGMA temp_store = MEMORY')
  return databaseFile(database, path)
}

export class MemoryStore {
  /** The number of batches that may have written. */
  writes = 0
  /** Called for each batch of a living process. */
  onRequest: () => void = () => {}
  readonly #files = new Map<string, DatabaseFile>()

  /** Returns the SQL engine of one process. Once that is dead, its calls have no effect and never settle. */
  engine(isAlive: () => boolean, defer: (callback: () => void) => void): SqlEngine {
    const subscribers = topicSubscribers()
    const toSqlFile = (file: DatabaseFile, path: string): SqlFile => {
      let isClosed = false
      return {
        run: async (batch) => {
          if (isClosed) throw new ClosedError(`${path} was closed`)
          if (!isAlive()) return never
          requireBatch(batch)
          this.onRequest()
          if (batch.mode !== 'read') this.writes += 1
          const [result] = batch.mode === 'read' ? [file.read(batch)] : file.write([batch], true)
          await new Promise<void>((resolve) => defer(resolve))
          if (result === undefined || result.kind === 'failed') throw result?.error
          if (result.kind === 'applied')
            for (const topic of batch.hints ?? [])
              defer(() => subscribers.notify(`${path} ${topic}`))
          return result.outcome
        },
        listen: (topic, wake) => subscribers.add(`${path} ${topic}`, wake),
        async close() {
          isClosed = true
        },
      }
    }
    return {
      open: async ({ path, migrations }) => {
        if (!isAlive()) return never
        const file = this.#files.get(path) ?? openMemoryFile(path)
        this.#files.set(path, file)
        file.migrate(migrations)
        return toSqlFile(file, path)
      },
    }
  }

  backlog(wallMs: number): Backlog {
    const row = this.#row(backlogSql, wallMs)
    const jobs = row.has_jobs === 1 ? this.#row(jobsSql, wallMs) : {}
    const toTimeMs = (value: unknown): number => Number(value ?? Number.POSITIVE_INFINITY)
    return {
      dueMs: Math.min(toTimeMs(row.message), toTimeMs(row.record), toTimeMs(jobs.due)),
      scheduleDueMs: toTimeMs(row.schedule),
      parkedDueMs: toTimeMs(jobs.parked),
      isRunning: row.running === 1 || jobs.running === 1,
      isWaiting: jobs.waiting === 1,
    }
  }

  close(): void {
    for (const file of this.#files.values()) file.close()
    this.#files.clear()
  }

  #row(sql: string, wallMs: number): Readonly<Record<string, unknown>> {
    const statements = [{ sql, parameters: [wallMs] }]
    const result = this.#files.get(workPath)?.read({ statements, mode: 'read' })
    if (result?.kind === 'failed') throw result.error
    return result?.outcome.results[0]?.rows[0] ?? {}
  }
}

/** Drivers for every port, which use `runtime` instead of the node's. */
export function memoryDrivers(
  runtime: Runtime,
  leaseClock: Clock,
): Pick<HoldfastOptions, 'otherwise' | 'leases' | 'registry' | 'logs'> {
  function createDriver(path: string, clock: Clock): Driver<Port> {
    const driver = sqlite(path)
    return {
      ...driver,
      open: (context) => driver.open({ ...context, runtime: { ...runtime, clock } }),
    }
  }
  const leased = createDriver(leasePath, leaseClock)
  const otherwise = createDriver(workPath, runtime.clock)
  return { otherwise, leases: leased, registry: leased, logs: leased }
}
