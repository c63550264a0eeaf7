/** DDL that cannot be rolled back first runs on an empty copy of its table, whose catalog shows what it does. */
import { outcomeOf } from '../../../../core/errors/errors.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import { digestOf } from '../../guard/settings.ts'
import { loadLexer } from '../../sql/syntax/parser.ts'
import { render } from '../../sql/syntax/render.ts'
import { isName, TokenCursor, type TokenizedStatement } from '../../sql/syntax/tokens.ts'
import type { Edit, Span } from '../../sql/syntax/tree.ts'
import { ask, type ConnectedShard, engineOf, typedError } from '../connections.ts'
import { edited, readTablePath, skipIfExists } from '../ddl/context.ts'
import type { Draft } from '../draft.ts'
import type { Step } from '../journal.ts'
import { logicalName } from '../names.ts'
import { checkChange } from './compare.ts'
import type { PhysicalTable } from './duplicates.ts'
import { readShapes, type TableShape } from './table-shape.ts'

/** A copy has neither foreign keys nor the names of checks, and must not touch another table. */
const isLeftOut =
  /^((add|drop) (constraint (\S+ )?)?(foreign|check)|alter (check|constraint)|algorithm|lock|\w+ (partition|tablespace))\b/

/** The actions of an ALTER TABLE that can change columns or unique indexes. */
function readActions(sql: TokenCursor, indexes: readonly string[]): Span[] {
  return sql
    .list(() => {
      const { start, position } = sql
      const isConstraint = sql.take('drop', 'constraint')
      if (isConstraint) skipIfExists(sql)
      const isMissing = isConstraint && !indexes.includes(sql.peek().value.toLowerCase())
      while (!sql.isDone && !sql.at(',')) sql.skip()
      const words = sql.tokens.slice(position, sql.position).map(({ key }) => key || 'name')
      return isMissing || isLeftOut.test(words.join(' ')) ? [] : { start, end: sql.end }
    })
    .flat()
}

/** Rewrites the step for the scratch table. @returns `undefined` if nothing of the statement is left. */
async function statementFor(
  { set }: Draft,
  shard: ConnectedShard,
  { text, table }: Step,
  scratch: string,
): Promise<string | undefined> {
  const engine = engineOf(set)
  const sql = new TokenCursor({ text, tokens: (await loadLexer(engine)).scan(text) }, engine)
  const isAlter = sql.at('alter')
  while (!sql.take(isAlter ? 'table' : 'on')) sql.next()
  const named = readTablePath(sql).at(-1)
  const edits = sql.tokens.flatMap((token, at): Edit[] => {
    const { start, end } = token
    if (token.key === 'concurrently') return [{ start, end, text: '' }]
    const isQualifier = isName(token) && token.value === table && sql.tokens[at + 1]?.key === '.'
    return start === named?.start || isQualifier ? [{ start, end, text: scratch }] : []
  })
  if (!isAlter) return edited(sql, edits)
  const head = { start: 0, end: sql.end }
  const indexes = await ask(shard, `SHOW INDEX FROM ${scratch} WHERE Non_unique = 0`)
  const actions = readActions(
    sql,
    indexes.map(({ Key_name }) => textOf(Key_name).toLowerCase()),
  )
  if (actions.length === 0) return undefined
  const parts = [head, ...actions.flatMap((span, at) => [at === 0 ? ' ' : ', ', span])]
  return render({ text, parameters: [] }, [], edits, parts).text
}

/** Tables that the check has made, and must drop. Their names are fixed, so the next check replaces what a crash has left. */
type Scratches = [ConnectedShard, string][]

async function createScratch(
  scratches: Scratches,
  shard: ConnectedShard,
  table: string,
): Promise<string> {
  const { quote, name: engine } = shard.dialect
  const scratch = `holdfast_scratch_${digestOf(`${shard.scope} ${shard.name}`)}_${scratches.length}`
  const model = engine === 'mysql' ? `LIKE ${quote(table)}` : `(LIKE ${quote(table)})`
  await ask(shard, `DROP TABLE IF EXISTS ${scratch}`)
  await ask(shard, `CREATE TABLE ${scratch} ${model}`)
  scratches.push([shard, scratch])
  return scratch
}

/** Only the server knows the values that a statement computes or converts. */
async function applyToCopy(
  draft: Draft,
  scratches: Scratches,
  { shard, table }: PhysicalTable,
  { columns }: TableShape,
): Promise<PhysicalTable> {
  const { quote } = shard.dialect
  const source = await createScratch(scratches, shard, table)
  const stored = columns
    .filter(({ expression }) => expression === '')
    .map(({ name }) => quote(name))
  // At a higher level, the copy would lock the rows that it reads.
  await ask(shard, 'SET TRANSACTION ISOLATION LEVEL READ COMMITTED')
  await ask(shard, `INSERT IGNORE INTO ${source} (${stored}) SELECT ${stored} FROM ${quote(table)}`)
  const step = draft.steps.find((one) => one.table === table) as Step
  await ask(shard, (await statementFor(draft, shard, step, source)) ?? 'DO 0')
  return { shard, table, source }
}

/**
 * Checks the steps of the draft, which belong to one statement.
 * @returns the error, if the copy rejects the statement. The real table then decides.
 * @throws {InvalidArgumentError}
 */
export async function checkOnScratch(draft: Draft, ddl: TokenizedStatement): Promise<unknown> {
  const { set, home } = draft
  const [step] = draft.steps
  const keys = ddl.tokens.slice(0, 5).map(({ key }) => key)
  const isAlter = engineOf(set) === 'mysql' && keys[0] === 'alter' && keys.includes('table')
  const createsUniqueIndex = keys[0] === 'create' && keys.includes('unique')
  if (!isAlter && !createsUniqueIndex) return undefined
  if (step?.table === undefined || step.only !== undefined || !set.tables.has(step.table))
    return undefined
  const { table } = step
  const scratches: Scratches = []
  async function rehearse() {
    const changed = await createScratch(scratches, home, table)
    const readShape = async () => (await readShapes(home, [changed])).get(changed) as TableShape
    const before = await readShape()
    const text = await statementFor(draft, home, step as Step, changed)
    if (text !== undefined) await ask(home, text)
    return { changed, before, after: await readShape() }
  }
  try {
    const result = await rehearse().catch((error: unknown) => {
      if (outcomeOf(typedError(error)) !== 'invalid') throw error
      return { error }
    })
    if ('error' in result) return result.error
    let copies: PhysicalTable[] | undefined
    async function copy(tables: readonly PhysicalTable[]): Promise<PhysicalTable[]> {
      if (copies) return copies
      copies = []
      for (const one of tables) copies.push(await applyToCopy(draft, scratches, one, before))
      return copies
    }
    const { before } = result
    await checkChange(draft, {
      ...result,
      ddl,
      logical: logicalName(set, table),
      ...(isAlter && { copy }),
    })
    return undefined
  } finally {
    // The connection may be lost, and that error matters more.
    await Promise.allSettled(scratches.map(([shard, name]) => ask(shard, `DROP TABLE ${name}`)))
  }
}
