/**
 * The isolation matrix runs the schedule of each anomaly at each level on a real database.
 *
 * `possible` is a proof: all statements ran, and both transactions ended as planned. `prevented` applies only to this
 * schedule: a read saw another value, or the engine rejected or blocked a statement. Statements run one at a time, so a
 * blocked one always hits its lock timeout, and the machine's speed does not affect the result.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { requireFunction } from '../../core/options/arguments.ts'
import type { SqlDialect } from '../../core/ports/transaction.ts'
import { type Database, type DatabaseSession, isolations } from '../../core/ports/transaction.ts'
import { isSqlConflict } from '../../features/transactions/isolation/transaction.ts'
import { type Anomaly, type ScheduleStep, schedules, table } from './schedules.ts'

/** By level, from `read uncommitted` to `serializable`. SQLite has only the last. */
export type IsolationMatrix = Readonly<
  Record<string, Readonly<Record<Anomaly, 'possible' | 'prevented'>>>
>

type Sessions = Readonly<Record<ScheduleStep['who'], DatabaseSession<unknown>>>

const beginSql: Readonly<Record<SqlDialect, (level: string) => readonly string[]>> = {
  postgres: (level) => [`BEGIN ISOLATION LEVEL ${level}`, `SET LOCAL lock_timeout = '20ms'`],
  mysql: (level) => [
    'SET innodb_lock_wait_timeout = 0',
    `SET TRANSACTION ISOLATION LEVEL ${level}`,
    'BEGIN',
  ],
  sqlite: () => ['BEGIN'],
}

/**
 * Measures which anomalies each isolation level allows. It uses two connections, and creates and drops the table
 * `holdfast_isolation`.
 * @param second for SQLite: another connection to the same file.
 */
export async function isolationMatrix<Tx>(
  database: Database<Tx>,
  second: Database<Tx> = database,
): Promise<IsolationMatrix> {
  requireFunction('database.session', database?.session)
  requireFunction('second.session', second?.session)
  const a = await database.session()
  try {
    const b = await second.session()
    return await measure(database.dialect, { a, b }).finally(() => b.release(false))
  } finally {
    a.release(false)
  }
}

async function measure(dialect: SqlDialect, sessions: Sessions): Promise<IsolationMatrix> {
  const { a, b } = sessions
  if (a.tx === b.tx) {
    throw new InvalidArgumentError(
      'the database has one connection; expected a second one: isolationMatrix(sqlite(one), sqlite(other))',
    )
  }
  const levels = dialect === 'sqlite' ? ['serializable'] : ['read uncommitted', ...isolations]
  const matrix: Record<string, Record<string, string>> = {}
  await a.ask(`CREATE TABLE ${table} (id INTEGER PRIMARY KEY, amount INTEGER NOT NULL)`)
  try {
    await a.ask(`INSERT INTO ${table} VALUES (1, 0), (2, 0)`)
    for (const level of levels) {
      const row: Record<string, string> = {}
      matrix[level] = row
      for (const [anomaly, steps] of Object.entries(schedules)) {
        await a.ask(`DELETE FROM ${table} WHERE id > 2`)
        await a.ask(`UPDATE ${table} SET amount = 0`)
        for (const text of beginSql[dialect](level)) await Promise.all([a.ask(text), b.ask(text)])
        row[anomaly] = (await showsAnomaly(sessions, steps)) ? 'possible' : 'prevented'
      }
    }
  } finally {
    await a.ask(`DROP TABLE ${table}`)
  }
  return matrix as IsolationMatrix
}

async function showsAnomaly(sessions: Sessions, steps: readonly ScheduleStep[]): Promise<boolean> {
  try {
    for (const { who, text, sees } of steps) {
      const [row] = await sessions[who].ask(text)
      if (sees !== undefined && Number(row?.amount) !== sees) return false
    }
    return true
  } catch (error) {
    if (isSqlConflict(error)) return false
    throw error
  } finally {
    // SQLite rejects a ROLLBACK if the transaction has already ended.
    await Promise.allSettled([sessions.a.ask('ROLLBACK'), sessions.b.ask('ROLLBACK')])
  }
}
