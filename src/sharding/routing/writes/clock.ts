/**
 * Gives the parts of a split write one `now()`, as one statement has.
 */

import type { WriteTarget } from '../../pool/types.ts'
import type { Send } from '../../sql/pool/types.ts'
import type { Call, Edit, Write } from '../../sql/syntax/tree.ts'
import { descendants } from '../../sql/syntax/walk.ts'
import { isClock } from '../../sql/volatile.ts'
import { type RoutedCall, textRows } from '../call.ts'
import { insertAt, replace } from '../physical.ts'
import { isDefault } from './new-rows.ts'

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
  const [[seconds, isMariadb] = []] = textRows(access, await send({ text, values: [] }))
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
  calls: readonly Call[],
  send: Send,
): Promise<Edit[]> {
  const written = ({ start, end }: Call) => plan.statement.text.slice(start, end)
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
    return replace(call, isOutput ? `(SELECT ${literal} AS "${call.name}")` : `(${literal})`)
  })
}

export function clockEdits(
  call: RoutedCall,
  write: Write,
  targets: readonly WriteTarget[],
): Promise<Edit[]> | Edit[] {
  const { isPostgres, catalog } = call.plan.schema
  const { send } = targets.at(-1) as WriteTarget
  const calls = descendants(write).filter(isClock)
  const hasDefault = catalog.timestamped.has(write.table.name.name)
  if (!isPostgres)
    return calls[0] || (hasDefault && write.kind !== 'delete')
      ? mysqlEdits(call, write, targets)
      : []
  // Postgres cannot be told the time. Defaults and the transaction's other statements would disagree with a literal.
  const usesDefaults =
    write.kind === 'insert' || write.assignments.some(({ value }) => isDefault(value))
  const isShared = !call.access.isAutocommit || (hasDefault && usesDefaults)
  return calls[0] && targets[1] && !isShared ? postgresEdits(call, write, calls, send) : []
}
