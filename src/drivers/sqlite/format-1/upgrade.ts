/**
 * Upgrades a SQLite file of release 0.1 to format 2, in place.
 *
 * Records whose form has changed are first converted into staging tables, which 0.1 ignores. One transaction then moves
 * everything and sets the format. A process that is killed before it commits leaves a valid file of 0.1.
 */

import { errorText } from '../../../core/errors/describe-error.ts'
import { ConfigurationError } from '../../../core/errors/errors.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { SqlFile, SqlRow, SqlStatement } from '../../../core/runtime/sql.ts'
import { convertedRecords, counterKey } from '../../shared/format-1/records.ts'
import { scopeOf } from '../../shared/names.ts'
import { createDueClock } from '../due-clock.ts'
import {
  delayedFollowerCount,
  namespaces,
  notStopped,
  stagingTables,
  unstaged,
  upgradeScript,
} from './upgrade-script.ts'

/**
 * Release 0.1 allowed a message to have both a key and a delay. Today's queue makes the next message of a key ready without
 * looking at its due time, so a file that holds such messages gets this trigger.
 */
const delayedFollowers: string = `
  CREATE TRIGGER IF NOT EXISTS holdfast_queue_delayed_follower BEFORE INSERT ON holdfast_queue_ready
  WHEN (SELECT due_ms FROM holdfast_queue_message WHERE number = NEW.number)
    > (SELECT clock_ms FROM holdfast_counter)
  BEGIN
    INSERT INTO holdfast_queue_delayed (queue, due_ms, number, class)
    SELECT queue, due_ms, number, class FROM holdfast_queue_message WHERE number = NEW.number;
    SELECT RAISE(IGNORE);
  END;
`

/** A record has up to a million characters, and a batch at most 64 MiB. */
const pageSize = 200
const pageLengthMax = 4_000_000
/** Another process may be upgrading the same file. */
const busyMs = 600_000

/** Fails if the file is not of 0.1, or no longer. */
const isOld: SqlStatement = { sql: 'SELECT 1 FROM holdfast_work_queue LIMIT 1' }

/** @throws {ConfigurationError} the file is not of 0.1, or a process of 0.1 still writes to it. */
export async function upgradeFile(
  runtime: Runtime,
  path: string,
  migrations: readonly string[],
): Promise<void> {
  const [mark = '', tables = ''] = migrations
  try {
    const old = await runtime.sql.open({ path, migrations: [mark], busyMs })
    const extra = await stage(old).finally(() => old.close())
    const script = mark + tables + upgradeScript(createDueClock(runtime.clock)()) + extra
    const upgraded = await runtime.sql.open({ path, migrations: [mark, script], busyMs })
    await upgraded.close()
  } catch (cause) {
    throw explained(path, cause)
  }
}

/** @returns SQL that this file needs after the upgrade script. */
async function stage(file: SqlFile): Promise<string> {
  const read = async (sql: string, ...parameters: number[]): Promise<readonly SqlRow[]> => {
    const { results } = await file.run({ statements: [{ sql, parameters }], mode: 'read' })
    return results[0]?.rows ?? []
  }
  const write = (statements: readonly SqlStatement[]): Promise<unknown> =>
    file.run({ statements: [isOld, ...statements], durability: 'relaxed' })

  await write(stagingTables.map((sql) => ({ sql })))
  for (const { namespace } of await read(namespaces)) {
    const parameters = [String(namespace), scopeOf(String(namespace), '')]
    await write([{ sql: 'REPLACE INTO holdfast_upgrade_namespace VALUES (?1, ?2)', parameters }])
  }
  for (const { space } of await read('SELECT DISTINCT space FROM holdfast_record_counter')) {
    const parameters = [String(space), counterKey(String(space), '')]
    await write([
      { sql: 'REPLACE INTO holdfast_upgrade_counter_space VALUES (?1, ?2)', parameters },
    ])
  }
  for (let after = 0; ;) {
    const rows = await read(
      `SELECT place, namespace, version, space, key, value FROM (
         SELECT *, sum(length(value)) OVER (ORDER BY place) - length(value) AS before FROM (
           SELECT r.* ${unstaged} AND r.place > ?1 ORDER BY r.place LIMIT ${pageSize}))
       WHERE before < ${pageLengthMax} ORDER BY place`,
      after,
    )
    if (rows.length === 0) break
    await write(rows.flatMap(staged))
    after = Number(rows.at(-1)?.place)
  }
  const [followers] = await read(delayedFollowerCount)
  return Number(followers?.count) > 0 ? delayedFollowers : ''
}

function staged({
  place = null,
  namespace = null,
  version = null,
  ...row
}: SqlRow): SqlStatement[] {
  const records = convertedRecords(String(row.space), String(row.key), String(row.value))
  return [
    { sql: 'DELETE FROM holdfast_upgrade_record WHERE place = ?1', parameters: [place] },
    ...records.map(({ space, key, value, keepsDue, isAlias }) => ({
      sql: 'INSERT INTO holdfast_upgrade_record VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)',
      parameters: [place, isAlias ? 1 : 0, namespace, version, space, key, keepsDue ? 1 : 0, value],
    })),
  ]
}

function explained(path: string, cause: unknown): unknown {
  const text = errorText(cause)
  const options = { cause, details: { path } }
  if (text.includes(notStopped)) {
    return new ConfigurationError(
      `"${path}" cannot be upgraded while a process of Holdfast 0.1 writes to it; stop them all and start again. Its data was not changed`,
      options,
    )
  }
  if (!text.includes('no such table: holdfast_work_queue')) return cause
  return new ConfigurationError(
    `"${path}" is another application's SQLite database; name a file for Holdfast alone. Its data was not changed`,
    options,
  )
}
