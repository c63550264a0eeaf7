/**
 * During a rebuild, `apply` may write only the new tables. Any other table would get every event a second time.
 *
 * Jobs and messages do not get this far, unless they join through an object that is not known to be the replayed transaction.
 */
import { InvalidArgumentError } from '../../../../../core/errors/errors.ts'
import type { TransactionPart } from '../../../../../core/ports/transaction.ts'
import { statementChecks } from '../../../../../core/runtime/text/statement-checks.ts'
import { type ModelDefinition, sql } from '../checkpoint-table.ts'
import { mysqlWrites } from './mysql-writes.ts'

function violationMessage({ tables }: ModelDefinition, table: string): string {
  if (table.startsWith('holdfast_'))
    return `apply wrote ${table} during a rebuild, which would repeat its effect; expected tx itself as the transaction, or no call if isRebuild is true`
  return Object.hasOwn(tables, table)
    ? 'apply wrote a live table during a rebuild; expected the names of its fourth argument'
    : `apply wrote ${table} during a rebuild, which would apply every event to it twice; expected that table in tables`
}

/** A partition counts as its root. */
const writtenOnPostgres = `SELECT root.relname::text AS name, c.oid::text AS id, (pg_stat_get_xact_tuples_inserted(c.oid)
    + pg_stat_get_xact_tuples_updated(c.oid) + pg_stat_get_xact_tuples_deleted(c.oid))::text AS writes
  FROM pg_class c JOIN pg_class root ON root.oid = coalesce(pg_partition_root(c.oid), c.oid)
  WHERE c.relkind = 'r' AND c.relpersistence <> 't' AND c.relnamespace <> 'pg_catalog'::regnamespace`

/**
 * @param built the names of the new tables.
 * @returns what to run after `apply`. By then a write to another table has failed the transaction.
 */
export function* guardOtherTables(
  model: ModelDefinition,
  tx: object,
  built: readonly string[],
): TransactionPart<TransactionPart<void>> {
  const isOther = (name: string): boolean =>
    !built.includes(name) && !/^holdfast_(projection|fence)/.test(name)
  if (model.dialect === 'mysql') return guardStatements(model, tx, isOther)
  if (model.dialect === 'postgres') {
    // The counts can include earlier transactions of the connection.
    const written = sql(`SELECT * FROM (${writtenOnPostgres}) AS tables WHERE writes <> '0'`)
    const before = new Map((yield written).rows.map(({ id, writes }) => [id, writes]))
    return (function* (): TransactionPart<void> {
      for (const { name, id, writes } of (yield written).rows) {
        if (before.get(id) === writes || !isOther(String(name))) continue
        throw new InvalidArgumentError(violationMessage(model, String(name)))
      }
    })()
  }
  const { rows } = yield sql(
    `SELECT name FROM pragma_table_list WHERE schema = 'main' AND type = 'table' AND substr(name, 1, 7) <> 'sqlite_'`,
  )
  const guards = rows
    .map(({ name }) => String(name))
    .filter(isOther)
    .flatMap((name) => ['INSERT', 'UPDATE', 'DELETE'].map((verb) => ({ name, verb })))
  for (const [index, { name, verb }] of guards.entries()) {
    yield sql(`CREATE TEMP TRIGGER holdfast_guard${index} AFTER ${verb} ON main."${name.replaceAll('"', '""')}"
      BEGIN SELECT RAISE(ABORT, '${violationMessage(model, name).replaceAll("'", "''")}'); END`)
  }
  return (function* (): TransactionPart<void> {
    for (const index of guards.keys()) yield sql(`DROP TRIGGER holdfast_guard${index}`)
  })()
}

/** MySQL does not tell an ordinary user which tables a transaction has written, so this reads the statements that pass the driver. */
function guardStatements(
  model: ModelDefinition,
  tx: object,
  isOther: (name: string) => boolean,
): TransactionPart<void> {
  statementChecks.set(tx, (text) => {
    for (const write of mysqlWrites(text)) {
      if (write.kind === 'unknown') {
        throw new InvalidArgumentError(
          `apply ran ${write.verb} during a rebuild, which may write any table; expected SELECT, INSERT, REPLACE, UPDATE or DELETE`,
        )
      }
      if (!isOther(write.table)) continue
      throw new InvalidArgumentError(
        write.kind === 'certain'
          ? violationMessage(model, write.table)
          : `apply assigned to ${write.column} during a rebuild, which may be a column of ${write.table}; expected its table's name or alias before it`,
      )
    }
  })
  // biome-ignore lint/correctness/useYield: it needs no statement
  return (function* (): TransactionPart<void> {
    statementChecks.delete(tx)
  })()
}
