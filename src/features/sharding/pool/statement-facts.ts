/**
 * What a session must know of a statement before routing: whether it is Holdfast's own, and whether it depends on its connection.
 *
 * Consecutive statements of one session can run on different real connections. A function that leaves state in its connection, or
 * reads such state, has an *effect*, by which `connection-state.ts` chooses the connection. A statement may have one kind of
 * effect:
 *
 *     SELECT pg_advisory_lock(1)                        'session lock'
 *     SELECT pg_advisory_lock(id) FROM orders           refused: the table may need another connection than the lock
 *     INSERT INTO orders VALUES (nextval('ids'), 7)     no effect: the call runs where the table is
 *     INSERT INTO items VALUES (LAST_INSERT_ID(), 7)    'last value', the only effect that may occur with tables
 */

import type { ShardSet } from '../map/shard-map.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import type { Call, ParsedStatement, SqlStatement, TableReference } from '../sql/syntax/tree.ts'
import { descendants } from '../sql/syntax/walk.ts'

type Effect =
  | 'setting'
  | 'session lock'
  | 'transaction lock'
  | 'last value'
  | 'next value'
  | 'notification'
  | 'refused'

const effectPatterns: Record<Effect, RegExp> = {
  setting: /^set_config$/,
  'session lock':
    /^(pg_(try_)?advisory_(un)?lock(_shared|_all)?|get_lock|release_lock|release_all_locks|is_(free|used)_lock)$/,
  'transaction lock': /^pg_(try_)?advisory_xact_lock(_shared)?$/,
  'last value': /^(currval|lastval|last_insert_id)$/,
  'next value': /^nextval$/,
  notification: /^pg_notify$/,
  refused:
    /^(found_rows|row_count|setval|setseed|pg_export_snapshot|pg_(cancel|terminate)_backend)$/,
}

export interface StatementFacts {
  readonly tables: readonly string[]
  readonly isWrite: boolean
  /** How many values its parameters need. */
  readonly valueCount: number
  /** How the statement depends on its connection. `calls` are the function calls that have this effect. */
  readonly effect: Effect | undefined
  readonly calls: readonly Call[]
  /** Whether it selects just the result of such a call. */
  readonly isOnlyOutput: boolean
}

const effectOf = ({ name }: Call) =>
  (Object.keys(effectPatterns) as Effect[]).find((effect) => effectPatterns[effect].test(name))

export const isLastValueCall = (call: Call): boolean => effectOf(call) === 'last value'

const known = new WeakMap<ParsedStatement, StatementFacts>()

/** @throws {InvalidArgumentError} it would leave state in a real connection, or read another caller's. */
export function factsOf(statement: ParsedStatement): StatementFacts {
  let facts = known.get(statement)
  if (facts === undefined) {
    facts = findFacts(statement)
    known.set(statement, facts)
  }
  return facts
}

function isCommonTable(tree: SqlStatement, table: TableReference): boolean {
  if (tree.kind !== 'select' || table.schema || !tree.from?.items.includes(table)) return false
  return tree.with?.tables.some(({ name }) => name.name === table.name.name) ?? false
}

/**
 * Recognizes `set_config('lock_timeout', …, true)`, which Kysely's migrator calls in the statement that takes its advisory lock.
 * The setting ends with the transaction, so it does not count as a second effect.
 */
function isLocalLockTimeout(call: Call): boolean {
  const [name, , isLocal] = call.arguments.map(
    ({ expression }) => expression.kind === 'literal' && expression.value,
  )
  return call.name === 'set_config' && name === 'lock_timeout' && isLocal === 'true'
}

function findFacts({ tree, text, parameters }: ParsedStatement): StatementFacts {
  const nodes = descendants(tree)
  const tables = nodes.flatMap((node) =>
    node.kind === 'table' && !isCommonTable(tree, node) ? [node.name.name] : [],
  )
  const assigns = nodes.some((node) => {
    if (node.kind === 'variable') return /^\s*:=/.test(text.slice(node.end))
    return 'extras' in node && node.extras.some(({ name }) => name === 'into')
  })
  if (assigns) {
    throw unsupportedSql(
      'The result of := or SELECT … INTO would stay in one database',
      'Read the values, and pass them as parameters',
    )
  }
  // `undefined` stands for an ordinary function. `nextval()` and `pg_notify()` can run wherever the tables of the statement are.
  const ignored = tables.length > 0 ? [undefined, 'next value', 'notification'] : [undefined]
  const locks = nodes.some((node) => node.kind === 'call' && effectOf(node)?.endsWith('lock'))
  const calls = nodes.filter(
    (node): node is Call =>
      node.kind === 'call' &&
      !ignored.includes(effectOf(node)) &&
      !(locks && isLocalLockTimeout(node)),
  )
  const [effect, another] = new Set(calls.map(effectOf))
  if (effect === 'refused') {
    throw unsupportedSql(
      `${calls[0]?.name}() applies to one real connection or database, and the pool has several`,
      'Call it in shard(key).transaction() or each()',
    )
  }
  if (another !== undefined || (effect && effect !== 'last value' && tables.length > 0)) {
    throw unsupportedSql(
      `${calls[0]?.name}() depends on its connection, and the rest of this statement may need another`,
      'Call it in a SELECT of its own, without tables',
    )
  }
  // Only the nodes of writes have the property `returning`. A locking read counts as a write.
  const isWrite = nodes.some((node) => 'returning' in node || ('locking' in node && node.locking))
  const isOnlyOutput =
    tree.kind === 'select' && tree.outputs.every(({ expression }) => expression === calls[0])
  const valueCount = parameters.reduce((count, { index }) => Math.max(count, index + 1), 0)
  return { tables, isWrite, valueCount, effect, calls, isOnlyOutput }
}

const textAndComments = /'[^'\\]*(?:\\.[^'\\]*)*'|\/\*.*?\*\/|--[^\n]*/gs
/** Captures a table or procedure of Holdfast after its keyword (group 1), or else a call of one of its functions (group 2). */
const ownObject =
  /\b(?:(?:from|into|update|call)\s+(?:"[^"]+"\.|\w+\.)?(holdfast_\w+)(?![\w.])|(holdfast_\w+)\()/i
/** The tables whose rows a resharding moves with their shard key. */
const tableOfKey = /^holdfast_(effects|inbox|answer)$/
/**
 * The statements with which Postgres waits for a leased row (see `core/sql/leased-row/postgres-locks.ts`). They must use the
 * connection of the statement that tried to lock the row.
 */
const rowWait =
  /^(DO 'DECLARE saved text|SELECT 1 AS locked WHERE current_setting\('holdfast\.|SELECT pg_terminate_backend\(pid\) AS ended FROM pg_locks)/

/**
 * Recognizes the statements with which Holdfast's features, such as the outbox, join a transaction of the pool. They have
 * procedure calls and executable comments, which the pool would refuse, so patterns are used in place of the parser.
 *
 * A text qualifies if it is a single statement that names a `holdfast_` object and none of the sharded or broadcast tables. So
 * `INSERT INTO holdfast_inbox …` qualifies, but `SELECT … FROM holdfast_inbox JOIN orders …` is routed like any other query.
 * @returns the object's name, and in `followsKey` whether its rows can be stored in the database of the transaction's shard key.
 */
export function findOwnTable(
  set: ShardSet,
  text: string,
): { readonly name: string; readonly followsKey: boolean; readonly isWrite: boolean } | undefined {
  if (rowWait.test(text)) return { name: 'lock', followsKey: true, isWrite: false }
  if (text.startsWith('DO $holdfast$')) return { name: 'schema', followsKey: false, isWrite: true }
  if (!text.includes('holdfast_')) return undefined
  const code = text.replace(textAndComments, ' ')
  const [, table, name = table] = ownObject.exec(code) ?? []
  if (name === undefined || !/^\s*(select|insert|update|delete|call|with)\b[^;]*$/i.test(code))
    return undefined
  const userTables = [...set.logicalTables.keys(), ...set.tables.keys(), ...set.broadcast]
  // Each list runs from a keyword that introduces tables to the next clause or column list. Only these lists are searched,
  // because a column of Holdfast may have the name of a user's table.
  const lists =
    code.match(
      /\b(?:from|join|into|update|using|table)\b.*?(?=\b(?:where|set|select|values)\b|\w \(|$)\w?/gis,
    ) ?? []
  const words = new Set(String(lists).toLowerCase().match(/\w+/g))
  if (userTables.some((one) => words.has(one.toLowerCase()))) return undefined
  const isWrite =
    table === undefined || /\b(insert|update|delete|call|share)\b|holdfast_\w+\(/i.test(code)
  return { name, followsKey: tableOfKey.test(name), isWrite }
}
