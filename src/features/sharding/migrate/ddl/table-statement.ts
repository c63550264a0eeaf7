/**
 * Repeats a statement about one table for each of its physical tables.
 *
 * It does not parse the whole statement. It walks the tokens, notes each name that must differ between the physical tables,
 * and refuses the clauses that cannot work on shards. `expand` then replaces those names, and leaves all other text as it is.
 */
import { unsupportedSql } from '../../sql/refusal.ts'
import { isName, type Token, type TokenCursor } from '../../sql/syntax/tokens.ts'
import type { Edit, Identifier, Span } from '../../sql/syntax/tree.ts'
import { physicalName } from '../names.ts'
import {
  type DdlContext,
  edited,
  firstTableEdits,
  isSplit,
  mentionedTables,
  type NamedTable,
  type PhysicalDdl,
  readTable,
  requireLocalReference,
  skipIfExists,
  useEach,
} from './context.ts'

export class TableStatement {
  readonly #context: DdlContext
  readonly #sql: TokenCursor
  #table: NamedTable
  /** For each span, its name beside each physical table. */
  readonly #names = new Map<Span, readonly string[]>()
  /** The columns of the definition that is being read. */
  #columns: readonly string[] = []
  /** The edits that are the same for each physical table. */
  #edits: readonly Edit[] = []

  constructor(context: DdlContext, sql: TokenCursor, table: NamedTable) {
    this.#context = context
    this.#sql = sql
    this.#table = table
    this.#nameTable(table)
  }

  /** Gives a new object a name of its own for each physical table. */
  define(object: Identifier): void {
    const { name, physical } = this.#table
    this.#names.set(
      object,
      physical.map((table) => physicalName(object.name, name, table)),
    )
  }

  /** An existing object has such a name only if it needed one, or if the database generated it. */
  refer(object: Identifier): boolean {
    const [first = ''] = this.#table.physical
    const own = physicalName(object.name, this.#table.name, first)
    const hasOwnName = this.#context.objects.some(
      ({ table, name }) => table === first && name === own,
    )
    if (hasOwnName) this.define(object)
    return hasOwnName
  }

  /** Reads the rest of CREATE TABLE or ALTER TABLE. */
  readDefinitions(): this {
    const sql = this.#sql
    const first = sql.position
    while (!sql.isDone) {
      // Whether a column, a constraint or an action of ALTER TABLE can begin here.
      const isFirst = sql.position === first || ['(', ','].includes(sql.peek(-1).key)
      if (isFirst && sql.take('like')) this.#readModel()
      else if (sql.take('partition', 'of')) this.#readParent()
      else if (sql.isPostgres && (sql.take('inherits', '(') || (isFirst && takeInherit(sql))))
        this.#readInherited()
      else if (isFirst && sql.take('detach', 'partition')) this.#readDetached()
      else if (sql.take('references')) this.#readReference()
      else if (sql.take('foreign', 'key')) this.#readForeignKey()
      else if (sql.take('constraint')) this.#readConstraint()
      else if (sql.take('sequence', 'name')) this.define(sql.path().at(-1) as Identifier)
      else if (sql.take('using', 'index') || sql.take('cluster', 'on')) this.refer(sql.name())
      else if (sql.atAny('select', 'table')) this.#readQuery()
      else {
        const wasAction = isFirst && sql.tokens[0]?.key === 'alter' && this.#readAction()
        if (wasAction) continue
        if (isFirst || ['add', 'column'].includes(sql.peek(-1).key)) this.#noteColumn()
        this.#readToken()
      }
    }
    return this
  }

  /** Reads the rest of another statement. */
  readExpressions(): this {
    while (!this.#sql.isDone) this.#readToken()
    return this
  }

  expand(index?: Identifier): PhysicalDdl[] {
    const { quote } = this.#context.dialect
    const on = this.#table.kind === 'unsharded' ? 'default' : 'all'
    return this.#table.physical.map((table, at) => {
      const edits = [...this.#names].map(([span, names]) => ({
        ...span,
        text: quote(names[at] ?? names[0] ?? ''),
      }))
      return {
        on,
        table,
        text: edited(this.#sql, [...edits, ...this.#edits]),
        index: index && this.#names.get(index)?.[at],
      }
    })
  }

  #nameTable(table: NamedTable): void {
    if (table.kind !== 'unsharded' && table.end > table.start)
      this.#names.set(table, table.physical)
  }

  #noteColumn(): void {
    if (isName(this.#sql.peek())) this.#columns = [this.#sql.peek().value]
  }

  /** A column can be qualified with its table. */
  #readToken(): void {
    const token = this.#sql.next()
    if (isName(token) && token.value === this.#table.name && this.#sql.at('.'))
      this.#names.set(token, this.#table.physical)
  }

  /** `LIKE model`. All table shards of the model have one shape, so the first stands for them. */
  #readModel(): void {
    const model = readTable(this.#context, this.#sql)
    this.#nameTable({ ...model, physical: model.physical.slice(0, 1) })
  }

  #readParent(): void {
    const parent = readTable(this.#context, this.#sql)
    if (isSplit(parent))
      throw unsupportedSql(
        `Each table shard of ${parent.name} needs partitions of its own`,
        useEach,
      )
    if (this.#table.kind === 'unsharded') this.#table = { ...this.#table, kind: parent.kind }
  }

  /** A child's rows appear in its parents, but are not placed by their keys. */
  #readInherited(): void {
    const parents = this.#sql.list(() => readTable(this.#context, this.#sql))
    const shared = [this.#table, ...parents].find(({ kind }) => kind !== 'unsharded')
    if (shared)
      throw unsupportedSql(
        `The ${shared.kind} table ${shared.name} cannot inherit or be inherited from`,
        'Use LIKE to copy columns, or declarative partitions',
      )
  }

  #readDetached(): void {
    const { name, kind } = readTable({ ...this.#context, objects: [] }, this.#sql)
    if (this.#table.kind !== kind)
      throw unsupportedSql(
        `Detached from ${this.#table.name}, ${name} would count as unsharded, although every database has it`,
        'Drop the partition without detaching it, or detach and archive it with each()',
      )
  }

  #readQuery(): void {
    const { isHistory } = this.#context
    const isCopy = !isHistory && mentionedTables(this.#context, this.#sql).length > 0
    if (this.#table.kind !== 'unsharded' || isCopy)
      throw unsupportedSql(
        `The rows for ${this.#table.name} would have to move between databases`,
        'Create the table first, and then insert them',
      )
    if (isHistory)
      this.#edits = firstTableEdits(this.#context, this.#sql.tokens.slice(this.#sql.position))
    this.#sql.position = this.#sql.tokens.length
  }

  #readForeignKey(): void {
    const sql = this.#sql
    skipIfExists(sql)
    // MariaDB uses it as the name of the constraint.
    if (!sql.at('(')) this.define(sql.name())
    this.#columns = sql.group(() => sql.name().name)
  }

  #readReference(): void {
    const sql = this.#sql
    const parent = readTable(this.#context, sql)
    this.#nameTable(parent)
    if (this.#context.isHistory) return
    requireLocalReference(this.#context, this.#table, parent)
    const [from, to] = [this.#table, parent].map(({ name }) =>
      this.#context.definition.tableShards.get(name),
    )
    // If the shard key implies the table shard, both rows are in table shards of the same number.
    if (!isSplit(parent) || !from || !to || to.inShardKey) return
    // Otherwise the foreign key must map each table key of the child to that of the parent.
    const referenced = sql.at('(') ? sql.group(() => sql.name().name) : []
    if (to.keys.every((key, at) => this.#columns[referenced.indexOf(key)] === from.keys[at])) return
    throw unsupportedSql(
      `A foreign key from ${from.table} to ${to.table} would cross table shards`,
      `Make it refer from ${from.keys} to ${to.table} (${to.keys}), or leave it out`,
    )
  }

  #readConstraint(): void {
    const sql = this.#sql
    skipIfExists(sql)
    if (sql.atAny('primary', 'unique', 'foreign', 'check')) return
    const name = sql.name()
    // These names must be unique in the schema, and not only in their table.
    const isSchemaWide = sql.isPostgres
      ? sql.atAny('primary', 'unique', 'exclude')
      : sql.atAny('foreign', 'check', 'references')
    if (isSchemaWide) this.define(name)
  }

  /** Reads the start of an action of ALTER TABLE that names something existing. */
  #readAction(): boolean {
    const sql = this.#sql
    if (sql.at('set', 'schema')) requireRenamable(this.#table)
    if (!isName(sql.peek(1)) && sql.peek(1).type !== 'reserved') return false
    const action = sql.takeAny('drop', 'rename', 'alter', 'validate', 'change', 'modify')
    if (!action) return false
    if (takeConstraintKind(sql)) {
      skipIfExists(sql)
      const hasOwnNames = this.refer(sql.name())
      if (hasOwnNames && sql.take('to')) this.define(sql.name())
    } else if (action === 'rename' && takeTableRename(sql)) {
      for (const table of [this.#table, readTable(this.#context, sql)]) requireRenamable(table)
    } else {
      this.#requireKeyKept(action)
    }
    return true
  }

  /** The catalog would not show that a key column has been replaced by another of its name, or computed anew. */
  #requireKeyKept(action: string): void {
    const sql = this.#sql
    const { logicalTables, tableShards } = this.#context.definition
    const { name, kind } = this.#table
    sql.take('column')
    skipIfExists(sql)
    const column = sql.next().value
    const keys = [...(logicalTables.get(name) ?? []), ...(tableShards.get(name)?.keys ?? [])]
    // MySQL ignores the case of a column's name.
    const key = keys.find((one) =>
      sql.isPostgres ? one === column : one.toLowerCase() === column.toLowerCase(),
    )
    if (kind !== 'sharded' || key === undefined || this.#context.isHistory) return
    if (action === 'alter' && computesValues(sql, key))
      throw keyChangeError(name, key, 'USING may only cast it')
    // MODIFY stores the name as it is written.
    const newName = { alter: key, modify: column, change: sql.peek().value }[action]
    if (newName !== key) throw keyChangeError(name, key, 'it cannot be dropped or renamed')
  }
}

/** The words that say that an action concerns a constraint or an index, and not a column. */
function takeConstraintKind(sql: TokenCursor): boolean {
  if (sql.take('constraint')) return true
  if (sql.isPostgres) return false
  return sql.take('foreign', 'key') || Boolean(sql.takeAny('check', 'index', 'key'))
}

/** After RENAME, a bare name is the table's new name on MySQL, but a column on Postgres. */
function takeTableRename(sql: TokenCursor): boolean {
  if (sql.takeAny('to', 'as')) return true
  return !sql.isPostgres && !sql.at('column')
}

/** The action INHERIT of ALTER TABLE. In parentheses, the word is a column. */
function takeInherit(sql: TokenCursor): boolean {
  if (!sql.at('inherit')) return false
  const count = (key: string) =>
    sql.tokens.slice(0, sql.position).filter((token) => token.key === key).length
  return count('(') === count(')') && sql.take('inherit')
}

export const keyChangeError = (table: string, key: string, rule: string): Error =>
  unsupportedSql(
    `The rows of ${table} are placed by ${key}, so ${rule}`,
    'Copy the rows to a new table with the new key',
  )

/** Whether the rest of an ALTER COLUMN has a USING that is more than casts of the column. It leaves the cursor where it is. */
function computesValues(sql: TokenCursor, column: string): boolean {
  const { position } = sql
  while (!sql.isDone && !sql.atAny(',', 'using')) sql.skip()
  const start = sql.take('using') ? sql.position : undefined
  while (!sql.isDone && !sql.at(',')) sql.skip()
  const expression = sql.tokens.slice(start ?? sql.position, sql.position)
  sql.position = position
  const [first, ...rest] = expression.filter(({ key }) => !['(', ')', 'cast'].includes(key))
  if (first === undefined) return false
  const isPartOfCast = ({ type, key }: Token) =>
    ['word', 'reserved', 'quoted', 'number'].includes(type) || ['::', '.'].includes(key)
  return first.value !== column || !rest.every(isPartOfCast)
}

export function requireRenamable({ kind, name }: NamedTable): void {
  if (kind !== 'unsharded')
    throw unsupportedSql(
      `The options of shards() name the ${kind} table ${name}, so no table can be renamed from or to it`,
      `${useEach}, and then change the options`,
    )
}
