/**
 * SQLite on a simulated machine: one in-memory database per path, shared by the machine's processes and driven by the
 * production code. A batch runs atomically in one event, between the commit window (when the write lock is held) and the
 * delivery of its result. A kill during the window writes nothing. A kill after it leaves an unacknowledged commit.
 */
import { ClosedError, LimitExceededError } from '../../../core/errors/errors.ts'
import type {
  SqlBatch,
  SqlEngine,
  SqlFile,
  SqlOpenOptions,
  SqlOutcome,
} from '../../../core/runtime/sql.ts'
import { requireBatch, requireTopic } from '../../../core/runtime/sqlite/sql-limits.ts'
import { type Incarnation, never } from '../machines/incarnation.ts'
import { randomStream } from '../network/network-conditions.ts'
import type { Draws } from '../seeded-random.ts'
import type { SimulationContext } from '../simulation-context.ts'
import { databaseFile } from './sql-file.ts'
import {
  busyError,
  type Connection,
  createSqlQueue,
  lockPollUs,
  type SharedFile,
  sqlTimes,
} from './sql-queue.ts'

export interface SqlDisk {
  engine(owner: Incarnation): SqlEngine
  /** Models a power cut, which loses a suffix of each file's relaxed commits. */
  crash(): void
  /** Closes the databases at the end of the run. */
  close(): void
}

const batchesMax = 10_000
const bytesMax = 67_108_864
export function createSqlDisk(core: SimulationContext, machine: string): SqlDisk {
  const { scheduler, conditions } = core
  const files = new Map<string, SharedFile>()
  const { pump } = createSqlQueue(core, machine)
  const crashDraws = randomStream(core.key, `sql crash of ${machine}`)

  function run(shared: SharedFile, connection: Connection, batch: SqlBatch): Promise<SqlOutcome> {
    if (!connection.owner.alive) return never()
    if (connection.closed) throw new ClosedError(`${shared.path} was closed`)
    const sizeBytes = requireBatch(batch)
    if (connection.queue.length >= batchesMax || connection.queuedBytes + sizeBytes > bytesMax) {
      throw new LimitExceededError(
        `more than ${batchesMax} batches or ${bytesMax} bytes wait for ${shared.path}`,
      )
    }
    connection.queuedBytes += sizeBytes
    return new Promise((resolve, reject) => {
      const sinceUs = scheduler.nowUs()
      connection.queue.push({ batch: copyBatch(batch), sizeBytes, sinceUs, resolve, reject })
      pump(shared, connection)
    })
  }

  function toSqlFile(shared: SharedFile, connection: Connection): SqlFile {
    return {
      run: async (batch) => run(shared, connection, batch),
      listen(topic, wake) {
        requireTopic(topic)
        // A closure of its own, so that one callback may listen twice.
        const entry = (): void => wake()
        let wakes = connection.topics.get(topic)
        if (wakes === undefined) {
          wakes = new Set()
          connection.topics.set(topic, wakes)
        }
        wakes.add(entry)
        return () => {
          const left = connection.topics.get(topic)
          left?.delete(entry)
          if (left?.size === 0) connection.topics.delete(topic)
        }
      },
      async close() {
        if (!connection.owner.alive) return never()
        connection.closed = true
        connection.topics.clear()
        if (connection.busy || connection.queue.length > 0) {
          await new Promise<void>((resolve) => connection.closing.push(resolve))
        }
        connection.leave()
      },
    }
  }

  function getSharedFile(path: string): SharedFile {
    let shared = files.get(path)
    if (shared === undefined) {
      const file = databaseFile(core.platform.openDatabase(), path)
      shared = { file, path, connections: new Set(), writer: undefined }
      files.set(path, shared)
    }
    return shared
  }

  function open(owner: Incarnation, options: SqlOpenOptions, draws: Draws): Promise<SqlFile> {
    const { path, migrations, busyMs = 5_000 } = options
    const untilUs = scheduler.nowUs() + busyMs * 1_000
    return new Promise((resolve, reject) => {
      const attempt = (): void => {
        const shared = getSharedFile(path)
        const { writer } = shared
        if (writer !== undefined && scheduler.nowUs() < untilUs) {
          scheduler.after(owner, lockPollUs, 'sql waited', attempt)
          return
        }
        try {
          if (writer !== undefined) throw busyError(path, writer, busyMs)
          shared.file.migrate(migrations)
          resolve(toSqlFile(shared, connect(shared, owner, busyMs, draws)))
        } catch (error) {
          reject(error)
        }
      }
      const delayUs = conditions.diskUs(machine, sqlTimes.commit, draws)
      scheduler.after(owner, delayUs, 'sql open', attempt)
    })
  }

  function connect(
    shared: SharedFile,
    owner: Incarnation,
    busyMs: number,
    draws: Draws,
  ): Connection {
    const connection: Connection = {
      owner,
      draws,
      busyMs,
      queue: [],
      queuedBytes: 0,
      busy: false,
      closed: false,
      closing: [],
      topics: new Map(),
      leave() {
        owner.endings.delete(connection.leave)
        shared.connections.delete(connection)
        if (shared.writer === connection) shared.writer = undefined
      },
    }
    shared.connections.add(connection)
    owner.endings.add(connection.leave)
    return connection
  }

  return {
    engine(owner) {
      let opened = 0
      return {
        async open(options) {
          if (!owner.alive) return never()
          return open(owner, options, randomStream(owner.key, `sql ${options.path} ${opened++}`))
        },
      }
    },
    crash() {
      for (const { file } of files.values()) file.crash(crashDraws)
    },
    close() {
      for (const { file } of files.values()) file.close()
      files.clear()
    },
  }
}

/** Copies byte parameters, because the caller may modify them after sending the batch. */
function copyBatch(batch: SqlBatch): SqlBatch {
  return {
    ...batch,
    statements: batch.statements.map((statement) =>
      statement.parameters?.some((value) => value instanceof Uint8Array)
        ? {
            ...statement,
            parameters: statement.parameters.map((value) =>
              value instanceof Uint8Array ? value.slice() : value,
            ),
          }
        : statement,
    ),
  }
}
