/**
 * What a rebuilt table inherits on MySQL and MariaDB. Grants and views refer to a table by name there, so only indexes remain.
 */
import type { TransactionPart } from '../../../../../core/ports/transaction.ts'
import { textOf } from '../../../../../core/sql/join/runner.ts'
import {
  type Checkpoint,
  type ModelDefinition,
  sql,
  tableNames,
  withoutRebuildSuffix,
} from '../checkpoint-table.ts'
import { requireKept } from './copies.ts'
import { tableExists } from './table-owners.ts'

interface Shape {
  readonly columns: readonly string[]
  readonly indexes: readonly { line: string; kind: string; name: string; definition: string }[]
  /** Triggers and constraints, such as `trigger audit`. */
  readonly others: readonly { name: string; definition: string }[]
}

interface IndexStatement {
  readonly index: string
  readonly text: string
}

const quoted = '(?:`(?:[^`]|``)+`|"(?:[^"]|"")+")'
const columnLine = new RegExp(`^(${quoted}) `)
const indexLine = new RegExp(`^((?:[A-Z]+ )?)KEY (${quoted}) (.*)`)
const constraintLine = new RegExp(`^CONSTRAINT (${quoted}) (.*)`)
const plainName = (name: string): string => withoutRebuildSuffix(name.slice(1, -1))

function* readShape(table: string): TransactionPart<Shape> {
  const [row = {}] = (yield sql(`SHOW CREATE TABLE \`${table}\``)).rows
  const lines = textOf(Object.values(row)[1])
    .split('\n')
    .map((line) => line.trim().replace(/,$/, ''))
  const matches = (pattern: RegExp) => lines.map((line) => pattern.exec(line)).filter((m) => !!m)
  const { rows: triggers } = yield sql(
    `SELECT trigger_name AS name FROM information_schema.triggers
      WHERE event_object_schema = DATABASE() AND event_object_table = ?`,
    table,
  )
  return {
    columns: matches(columnLine).map(([, name = '']) => name),
    indexes: matches(indexLine).map(([line, kind = '', name = '', definition = '']) => ({
      line,
      kind,
      name: plainName(name),
      definition,
    })),
    others: [
      ...matches(constraintLine).map(([, name = '', definition]) => ({
        name: `constraint ${plainName(name)}`,
        definition: withoutRebuildSuffix(definition),
      })),
      ...triggers
        .map(({ name }) => `trigger ${withoutRebuildSuffix(name)}`)
        .map((name) => ({ name, definition: name })),
    ],
  }
}

/** Follows the rules of `inheritObjects`. @returns the DDL for the next copy, and what the swap will drop. */
export function* planMysqlInheritance(
  model: ModelDefinition,
  live: Checkpoint,
  generation: number,
): TransactionPart<{ statements: readonly IndexStatement[]; dropped: readonly string[] }> {
  const statements: IndexStatement[] = []
  const dropped: string[] = []
  for (const [table, built] of Object.entries(tableNames(model, { role: 'next', generation }))) {
    if (!(yield* tableExists('mysql', table)) || !(yield* tableExists('mysql', built))) continue
    const old = yield* readShape(table)
    const next = yield* readShape(built)
    const removed = old.columns.filter((name) => !next.columns.includes(name))
    for (const { line, kind, name, definition } of old.indexes) {
      const isPresent = next.indexes.some(
        (other) =>
          other.name === name ||
          (other.definition === definition && (!kind || other.kind === kind)),
      )
      if (isPresent) continue
      const isLost =
        removed.some((column) => definition.includes(column)) ||
        (kind === 'UNIQUE ' && live.version !== model.version)
      if (isLost) dropped.push(`index ${name}`)
      else
        statements.push({
          index: `${name} of ${table}`,
          text: `ALTER TABLE \`${built}\` ADD ${line}`,
        })
    }
    const kept = new Set(next.others.flatMap(({ name, definition }) => [name, definition]))
    for (const { name, definition } of old.others)
      if (!kept.has(name) && !kept.has(definition)) dropped.push(name)
  }
  requireKept(model, live, dropped)
  return { statements, dropped }
}
