/**
 * MariaDB's `information_schema` waits for DDL only in a session that holds no lock. In a transaction, or after `GET_LOCK`, it
 * omits the table that the DDL has locked, and sets a warning. The caller would take that table, or its keys and triggers, as
 * missing, so such a read is repeated until it is complete. MySQL 8 reads a data dictionary, and omits nothing.
 */
import { StoreBusyError } from '../../errors/errors.ts'

const query = /^[\s(]*select\b/i
const definitions = /\binformation_schema\.(?!processlist|routines|innodb_)/i

/** `ER_WARN_I_S_SKIPPED_TABLE`. */
const skippedTable = 1684
const pauseSeconds = 0.025
const attemptsMax = 400

/** Whether the statement is a query of MySQL or MariaDB that reads definitions of tables or views. */
export const readsCatalog = (text: string): boolean => query.test(text) && definitions.test(text)

/**
 * @param ask runs a statement on the connection of `read`, and returns its rows as objects or arrays.
 * @throws {StoreBusyError} a table has stayed locked for 10 s.
 */
export async function readWholeCatalog<Result>(
  read: () => Promise<Result>,
  ask: (text: string) => Promise<unknown>,
): Promise<Result> {
  const rowsOf = async (text: string): Promise<unknown[][]> =>
    ((await ask(text)) as readonly object[]).map((row) => Object.values(row))
  for (let attempt = 1; ; attempt += 1) {
    const result = await read()
    // MySQL cannot prepare `SHOW WARNINGS`, and skips this comment.
    const warnings =
      (await rowsOf('SELECT 1 FROM DUAL WHERE 0 /*M! + @@warning_count */')).length > 0
        ? await rowsOf('SHOW WARNINGS')
        : []
    const skipped = warnings.find(([, code]) => Number(code) === skippedTable)
    if (skipped === undefined) return result
    if (attempt === attemptsMax)
      throw new StoreBusyError(`the catalog is locked by a schema change: ${skipped[2]}`)
    await ask(`SELECT SLEEP(${pauseSeconds})`)
  }
}
