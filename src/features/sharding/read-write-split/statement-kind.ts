/**
 * Classifies the statements of a read-write split's pool by the connection that they need. Whatever is not known to be a plain read
 * goes to the primary.
 */
import type { Call, ParsedStatement, SqlStatement } from '../sql/syntax/tree.ts'
import { descendants } from '../sql/syntax/walk.ts'

export type StatementKind =
  | 'read'
  /** A read that calls a function which may write. */
  | 'call'
  | 'write'
  | 'begin'
  | 'end'
  | 'setting'
  | 'lock'
  | 'unlock'
  /** It leaves state in its connection, such as a temporary table. */
  | 'stateful'
  /** It reads what the previous statement left in its connection. */
  | 'follow-up'
  | 'follow-up setting'
  | 'listen'

const functionKinds: readonly (readonly [RegExp, StatementKind])[] = [
  [/^(pg_(try_)?advisory_lock(_shared)?|get_lock)$/, 'lock'],
  [/^(pg_advisory_unlock(_shared)?|release_lock)$/, 'unlock'],
  [/^(last_insert_id|row_count|found_rows|currval|lastval)$/, 'follow-up'],
  [/advisory|^(nextval|setval|pg_notify|set_config|uuid_short|is_(free|used)_lock)$/, 'write'],
]
const commonFunctions = /^(count|sum|avg|min|max|coalesce|concat|lower|upper|now|json_\w+)$/
const statelessCommands =
  /^(select|with|insert|update|delete|replace|merge|create|alter|drop|call|do|explain|analyze|vacuum|optimize|refresh|reindex|notify)$/i

const kinds = new WeakMap<ParsedStatement, StatementKind>()

export function kindOf(statement: ParsedStatement): StatementKind {
  const kind = kinds.get(statement) ?? classify(statement)
  kinds.set(statement, kind)
  return kind
}

/** For a statement of which only the first words are understood. */
export function kindOfCommand(
  text: string,
  keyword: string = /\w+/.exec(text)?.[0] ?? '',
): StatementKind {
  if (keyword === 'listen') return 'listen'
  // On Postgres, these end with the transaction.
  if (/^\s*(set\s+constraints|lock\b(?!.*\b(read|write|instance)\b))[^;]*$/is.test(text))
    return 'write'
  if (/^\s*(declare(?!.*\bhold\b)|fetch|move|close)\b[^;]*;?\s*$/is.test(text)) return 'write'
  // On MySQL, these can assign variables.
  if (/^(call|do)$/i.test(keyword) && /[(,\s]@[\w`]/.test(text)) return 'stateful'
  return statelessCommands.test(keyword) && !isTemporary(text) ? 'write' : 'stateful'
}

const isTemporary = (text: string): boolean =>
  /\b(create|into)\s+((or\s+replace|local|global)\s+)*temp(orary)?\b|\bpg_temp"?\./i.test(text)

function classify({ tree, text }: ParsedStatement): StatementKind {
  switch (tree.kind) {
    case 'transaction':
      if (tree.action === 'begin' || tree.action === 'set') return 'begin'
      if (tree.action !== 'commit' && tree.action !== 'rollback') return 'write'
      return /\band\s+chain\b/i.test(text) ? 'write' : 'end'
    case 'setting':
      if (tree.names.some((name) => name.endsWith('autocommit'))) return 'stateful'
      if (/\b(last_insert_id|row_count|found_rows)\s*\(\s*\)/i.test(text))
        return 'follow-up setting'
      return tree.isLocal ? 'write' : 'setting'
    case 'show':
      return /\bshow\s+(warnings|errors|count)\b/i.test(text) ? 'follow-up' : 'write'
    case 'ddl':
      return isTemporary(text) ? 'stateful' : 'write'
    case 'other':
      return kindOfCommand(text, tree.keyword)
    default:
      return classifyData(tree, text)
  }
}

function classifyData(tree: SqlStatement, text: string): StatementKind {
  const nodes = descendants(tree)
  const calls = nodes.filter((node) => node.kind === 'call')
  const special = calls.flatMap((call) => kindOfCall(call) ?? [])
  const keepsState = nodes.some(
    (node) =>
      (node.kind === 'variable' && text.includes(':=')) ||
      ('extras' in node && node.extras.some(({ name }) => /^(into|sql_calc)/.test(name))),
  )
  if (keepsState || special.includes('stateful')) return 'stateful'
  const locking = special.find((kind) => kind === 'lock' || kind === 'unlock')
  // Only the result of a lone call tells whether the lock is held.
  if (locking) return special.length === 1 && isLoneCall(tree) ? locking : 'stateful'
  const countsWarnings = nodes.some(
    (node) => node.kind === 'variable' && /^@@(\w+\.)?(warning|error)_count$/i.test(node.name),
  )
  if (countsWarnings || special.includes('follow-up')) return 'follow-up'
  const writes = nodes.some((node) => 'returning' in node || ('locking' in node && node.locking))
  if (writes || special.length > 0 || /\bnext\s+value\s+for\b/i.test(text)) return 'write'
  return calls.every(({ name }) => commonFunctions.test(name)) ? 'read' : 'call'
}

function kindOfCall({ name, arguments: values }: Call): StatementKind | undefined {
  if (name === 'last_insert_id' && values.length > 0) return 'write'
  const scope = values[2]?.expression
  if (name === 'set_config' && !(scope?.kind === 'literal' && /^t/i.test(scope.value)))
    return 'stateful'
  return functionKinds.find(([names]) => names.test(name))?.[1]
}

function isLoneCall(tree: SqlStatement): boolean {
  if (tree.kind !== 'select' || tree.from || tree.where || tree.outputs.length !== 1) return false
  const expression = tree.outputs[0]?.expression
  return expression?.kind === 'call' && kindOfCall(expression) !== undefined
}
