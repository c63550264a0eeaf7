/**
 * One SQLite database of a simulated machine and what a power cut would leave of it. Relaxed commits
 * are kept as nested savepoints of a transaction that only a full commit ends, so that a crash can roll
 * back to any of them: always a suffix of the relaxed ones, never a full commit or what came before it.
 */
import { FormatTooNewError } from '../../../core/errors/errors.ts'
import type { SqlBatch } from '../../../core/runtime/sql.ts'
import { type BatchResult, batchRunner } from '../../../core/runtime/sqlite/sql-batch.ts'
import { toBatchError, toCommitError } from '../../../core/runtime/sqlite/sql-failure.ts'
import type { SyncDatabase } from '../../../core/runtime/sqlite/sqlite.ts'
import type { Draws } from '../seeded-random.ts'

export interface DatabaseFile {
  /** Brings the file to the latest migration. @throws {FormatTooNewError} */
  migrate(migrations: readonly string[]): void
  read(batch: SqlBatch): BatchResult
  /** Runs the batches and commits them together. */
  write(batches: readonly SqlBatch[], full: boolean): readonly BatchResult[]
  /**
   * Models a commit whose sync failed. As in SQLite's WAL mode, the transaction is invisible, but its frames are in the log.
   * Recovery after a power cut may apply it, unless another commit has followed.
   */
  writeInDoubt(batches: readonly SqlBatch[]): readonly BatchResult[]
  /** Models a power cut: drops a random suffix of the relaxed commits, and may apply an in-doubt one. */
  crash(draws: Draws): void
  close(): void
}

/** The maximum number of relaxed commits that a power cut can lose. */
const relaxedMax = 64

export function databaseFile(database: SyncDatabase, path: string): DatabaseFile {
  const runner = batchRunner(database)
  let relaxed = 0
  let version = 0
  /** The batches of a failed commit that recovery may still apply. */
  let inDoubt: readonly SqlBatch[] = []

  function commitRelaxed(): void {
    if (relaxed > 0) database.exec('COMMIT')
    relaxed = 0
  }

  function writeFull(batches: readonly SqlBatch[]): readonly BatchResult[] {
    commitRelaxed()
    database.exec('BEGIN IMMEDIATE')
    const results = runAll(batches)
    try {
      database.exec('COMMIT')
      return results
    } catch (cause) {
      database.exec('ROLLBACK')
      const error = toCommitError(cause)
      return batches.map(() => ({ kind: 'failed', error, transactionLost: true }))
    }
  }

  function writeRelaxed(batches: readonly SqlBatch[]): readonly BatchResult[] {
    if (relaxed >= relaxedMax) commitRelaxed()
    if (relaxed === 0) database.exec('BEGIN IMMEDIATE')
    database.exec(`SAVEPOINT relaxed_${relaxed++}`)
    return runAll(batches)
  }

  /** If a batch aborts the enclosing transaction, the other batches run again without it. */
  function runAll(
    batches: readonly SqlBatch[],
    broken: ReadonlyMap<SqlBatch, BatchResult> = new Map(),
  ): readonly BatchResult[] {
    const results: BatchResult[] = []
    for (const batch of batches) {
      const result = broken.get(batch) ?? runner.run(batch)
      if (result.kind === 'failed' && result.transactionLost && !broken.has(batch)) {
        if (relaxed > 1) throw new Error('not modelled: RAISE(ROLLBACK) behind relaxed commits')
        database.exec('BEGIN IMMEDIATE')
        if (relaxed === 1) database.exec('SAVEPOINT relaxed_0')
        return runAll(batches, new Map([...broken, [batch, result]]))
      }
      results.push(result)
    }
    return results
  }

  return {
    migrate(migrations) {
      if (version > migrations.length) {
        throw new FormatTooNewError(
          `${path} was written by version ${version}; this code knows ${migrations.length}`,
          { details: { path, version, known: migrations.length } },
        )
      }
      if (version === migrations.length) return
      commitRelaxed()
      try {
        database.exec('BEGIN IMMEDIATE')
        for (const script of migrations.slice(version)) database.exec(script)
        database.exec(`PRAGMA user_version = ${migrations.length}`)
        database.exec('COMMIT')
      } catch (cause) {
        database.exec('ROLLBACK')
        throw toBatchError(cause)
      }
      version = migrations.length
    },
    read: (batch) => runner.run(batch),
    write(batches, full) {
      inDoubt = []
      return full ? writeFull(batches) : writeRelaxed(batches)
    },
    writeInDoubt(batches) {
      database.exec('SAVEPOINT in_doubt')
      const results = runAll(batches)
      database.exec('ROLLBACK TO in_doubt')
      database.exec('RELEASE in_doubt')
      inDoubt = batches
      return results
    },
    crash(draws) {
      const kept = draws.below(relaxed + 1)
      // Log frames are valid only if all earlier frames survived.
      const isRecovered = kept === relaxed && inDoubt.length > 0 && draws.happens(0.5)
      if (kept < relaxed) database.exec(`ROLLBACK TO relaxed_${kept}`)
      commitRelaxed()
      if (isRecovered) writeFull(inDoubt)
      inDoubt = []
    },
    close: () => database.close(),
  }
}
