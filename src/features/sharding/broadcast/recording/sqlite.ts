/**
 * The triggers that record broadcasts on SQLite. They are temporary, and last for one transaction: they name columns, and
 * SQLite would refuse to drop those.
 */

import type { Dialect } from '../../database/dialects.ts'
import { textLiteral, tupleSql } from '../../database/literals.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { query } from '../../database/shard.ts'
import { appendEventSql } from '../../row-log/log.ts'
import { groupBy } from '../../sql/list.ts'
import type { Shape } from '../rows.ts'
import { markers } from './events.ts'

function imageSql(dialect: Dialect, { fields }: Shape, row: string): string {
  const quote = (name: string): string => `${row}.${dialect.quote(name)}`
  const names = textLiteral(dialect, JSON.stringify(fields.map(({ name }) => name)))
  const values = fields.map((field) => `(${tupleSql({ ...dialect, quote }, [field])})`)
  return `'{"columns":' || ${names} || ',"isUnchecked":' || (SELECT * FROM pragma_defer_foreign_keys) || '}' || char(10)
    || (SELECT json_group_array(column1) FROM (VALUES ${values}))`
}

/** Returns the condition that `other` has a unique value of `NEW`. */
function* readConflicts({ sql, dialect }: Shard, { table, primaryKey }: Shape): Steps<string> {
  const { rows } = yield sql(
    `SELECT list.name AS id, part.name, coll FROM pragma_index_list(?) list, pragma_index_xinfo(list.name) part
      WHERE "unique" AND NOT partial AND "key"`,
    table,
  )
  const indexes = groupBy(rows, ({ id }) => String(id)).filter((parts) =>
    parts.every(({ name }) => name !== null),
  )
  const equal = (name: unknown, collation: unknown): string =>
    `other.${dialect.quote(String(name))} = NEW.${dialect.quote(String(name))} COLLATE ${dialect.quote(String(collation))}`
  const conditions = indexes.map((parts) => parts.map(({ name, coll }) => equal(name, coll)))
  return [...conditions, primaryKey.map((name) => equal(name, 'BINARY'))]
    .map((parts) => `(${parts.join(' AND ')})`)
    .join(' OR ')
}

/** Returns the steps that end the recording. A rollback ends it too. */
export function* recordOnSqlite(
  shard: Shard,
  shapes: Iterable<Shape>,
  version: number,
): Steps<Steps<void>> {
  const { dialect } = shard
  const names: string[] = []
  for (const shape of shapes) {
    const table = dialect.quote(shape.table)
    const append = (verb: string, oldRow?: string, newRow?: string): string =>
      appendEventSql('holdfast_shard_row', {
        scope: textLiteral(dialect, shard.scope),
        shardKey: "''",
        table: `'${shape.table}'`,
        verb: `'${verb}'`,
        oldRow: oldRow && imageSql(dialect, shape, oldRow),
        newRow: newRow && imageSql(dialect, shape, newRow),
        version: String(version),
      })
    const conflicts = `${append(markers.conflict, 'other')} FROM ${table} other WHERE (${yield* readConflicts(shard, shape)})`
    const isOwn = shape.primaryKey.map(dialect.quote).map((name) => `other.${name} IS OLD.${name}`)
    const bodies = {
      'BEFORE INSERT': `${append(`${markers.before}INSERT`)}; ${conflicts}`,
      'BEFORE UPDATE': `${append(`${markers.before}UPDATE`, 'OLD')}; ${conflicts} AND NOT (${isOwn.join(' AND ')})`,
      'BEFORE DELETE': append(`${markers.before}DELETE`, 'OLD'),
      'AFTER INSERT': append('INSERT', undefined, 'NEW'),
      'AFTER UPDATE': append('UPDATE', 'OLD', 'NEW'),
      'AFTER DELETE': append('DELETE', 'OLD'),
    }
    for (const [time, body] of Object.entries(bodies)) {
      const name = `holdfast_guard_log_${names.length}`
      names.push(name)
      yield* query(`CREATE TEMP TRIGGER ${name} ${time} ON main.${table} BEGIN ${body}; END`)
    }
  }
  function* end(): Steps<void> {
    for (const name of names) yield* query(`DROP TRIGGER IF EXISTS temp.${name}`)
  }
  return end()
}
