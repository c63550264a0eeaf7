/**
 * Gives the parts of a split write one `now()`, as one statement has.
 */

import type { WriteTarget } from '../../pool/types.ts'
import type { Send } from '../../sql/pool/types.ts'
import type { Call, Edit, Span, Write } from '../../sql/syntax/tree.ts'
import { descendants, everyDescendant } from '../../sql/syntax/walk.ts'
import { isClock } from '../../sql/volatile.ts'
import { type RoutedCall, textRows } from '../call.ts'
import { insertAt, replace } from '../physical.ts'
import { isDefault } from './new-rows.ts'

type Clock = Pick<Call, 'name' | 'start' | 'end'>

/** The time also applies to defaults and triggers. Only MariaDB runs the comments with an M. */
async function mysqlEdits(
  { access, plan }: RoutedCall,
  write: Write,
  targets: readonly WriteTarget[],
): Promise<Edit[]> {
  const { send, restoreWith } = targets.at(-1) as WriteTarget
  if (!restoreWith) return []
  const text =
    "SELECT CONCAT(@@timestamp) /*M! , 'yes' FROM DUAL WHERE @@secure_timestamp = 'NO' */"
  const [row = []] = textRows(access, await send({ text, values: [] }))
  const [seconds, isMariadb] = row
  if (isMariadb) return [insertAt(0, `/*M! SET STATEMENT timestamp = ${seconds} FOR */ `)]
  const start = write.with?.end ?? write.start
  const [keyword, hints] = /^\s*\w+(\s*\/\*\+)?/.exec(plan.statement.text.slice(start)) ?? []
  if (!seconds || !keyword) return []
  // After the hint, MySQL assigns the old value to the variable, which stops the connection's clock.
  for (const target of targets) target.restoreWith?.('SET timestamp = DEFAULT')
  const hint = ` SET_VAR(timestamp = ${seconds}) `
  return [insertAt(start + keyword.length, hints ? hint : ` /*+${hint}*/ `)]
}

async function postgresEdits(
  { access, plan }: RoutedCall,
  { returning }: Write,
  calls: readonly Clock[],
  send: Send,
): Promise<Edit[]> {
  const written = ({ start, end }: Span) => plan.statement.text.slice(start, end)
  const texts = [...new Set(calls.map(written))]
  // JSON has the ISO format under any DateStyle.
  const outputs = texts.map(
    (text, at) =>
      `format('%L::%s', to_json(${text}) #>> '{}', pg_typeof(${text})) AS holdfast_${at}`,
  )
  const [literals = []] = textRows(access, await send({ text: `SELECT ${outputs}`, values: [] }))
  return calls.map((call) => {
    const literal = literals[texts.indexOf(written(call))]
    const isOutput = returning.some(({ start }) => start <= call.start)
    // The subquery keeps the name that the call would give to its column.
    return replace(call, isOutput ? `(SELECT ${literal} AS "${call.name}")` : `(${literal})`)
  })
}

/** Each row of a long INSERT can have one. */
function allClocks(write: Write): Clock[] {
  const clocks: Clock[] = []
  for (const node of everyDescendant(write))
    if (isClock(node)) clocks.push({ name: node.name, start: node.start, end: node.end })
  return clocks
}

export function clockEdits(
  call: RoutedCall,
  write: Write,
  targets: readonly WriteTarget[],
): Promise<Edit[]> | Edit[] {
  const { isPostgres, catalog } = call.plan.schema
  const { send } = targets.at(-1) as WriteTarget
  const hasCalls = descendants(write).some(isClock)
  const hasDefault = catalog.timestamped.has(write.table.name.name)
  if (!isPostgres) {
    const readsClock = hasCalls || (hasDefault && write.kind !== 'delete')
    return readsClock ? mysqlEdits(call, write, targets) : []
  }
  // Postgres cannot be told the time. Defaults and the transaction's other statements would disagree with a literal.
  const usesDefaults =
    write.kind === 'insert' || write.assignments.some(({ value }) => isDefault(value))
  const isShared = !call.access.isAutocommit || (hasDefault && usesDefaults)
  if (!hasCalls || targets.length < 2 || isShared) return []
  return postgresEdits(call, write, allClocks(write), send)
}
