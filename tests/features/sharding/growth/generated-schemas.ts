/**
 * Seeded schemas around one sharded table, `items`. Each part adds a trigger, default, sequence, policy, index or foreign key.
 * The generator does not know which of them survive growth: `check()` decides, and one plain database is the judge.
 */
import {
  createDraws,
  type Draws,
  seedKey,
} from '../../../../src/testing/simulator/seeded-random.ts'
import type { Engine } from '../pool/shop.ts'

export interface Schema {
  readonly statements: string[]
  /** Run in the database with this index only. */
  readonly ownStatements: ((index: number) => string)[]
  /** Tables of `(id, tenant_id, n)` beside `items`. */
  readonly sides: Map<string, 'sharded' | 'broadcast' | 'unsharded'>
  /** Generated numbers differ from those of one database, so only these queries see them. */
  readonly queries: string[]
}

interface Context extends Schema {
  readonly draws: Draws
  readonly engine: Engine
  readonly isPostgres: boolean
  /** A name that no other object has. */
  name(prefix: string): string
}

function side(context: Context): string {
  const name = context.name('side')
  context.sides.set(name, context.draws.pick(['sharded', 'sharded', 'broadcast', 'unsharded']))
  context.statements.push(
    `CREATE TABLE ${name} (id int, tenant_id int, n int NOT NULL DEFAULT 0, PRIMARY KEY (tenant_id, id))`,
  )
  return name
}

function maybeView(context: Context, table: string): string {
  if (context.draws.pick([true, true, false])) return table
  const name = context.name('view')
  context.statements.push(`CREATE VIEW ${name} AS SELECT * FROM ${table}`)
  return name
}

/** Mostly the rows of the same tenant. */
const scope = ({ draws }: Context, tenant: string): string =>
  draws.pick([`tenant_id = ${tenant}`, `tenant_id = ${tenant}`, 'id = 1'])

/** An expression that reads another table, at times through a function. */
function lookup(context: Context, tenant: string, needsFunction = false): string {
  const table = maybeView(context, side(context))
  const total = (of: string) => `(SELECT sum(n) FROM ${table} WHERE ${scope(context, of)})`
  if (!needsFunction && context.draws.pick([true, false])) return total(tenant)
  const name = context.name('total')
  context.statements.push(
    context.isPostgres
      ? `CREATE FUNCTION ${name}(tenant int) RETURNS bigint STABLE LANGUAGE sql AS $$ SELECT ${total('tenant')} $$`
      : `CREATE FUNCTION ${name}(tenant int) RETURNS bigint READS SQL DATA RETURN ${total('tenant')}`,
  )
  return `${name}(${tenant})`
}

function trigger(context: Context, when: string, table: string, body: string): void {
  const name = context.name('trigger')
  const head = `CREATE TRIGGER ${name} ${when} ON ${table} FOR EACH ROW`
  if (!context.isPostgres) context.statements.push(`${head} ${body}`)
  else {
    context.statements.push(
      `CREATE FUNCTION ${name}() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN ${body}; RETURN NEW; END $$`,
      `${head} EXECUTE FUNCTION ${name}()`,
    )
  }
}

const assign = ({ isPostgres }: Context, column: string, value: string): string =>
  isPostgres ? `NEW.${column} := ${value}` : `SET NEW.${column} = ${value}`

function writingTrigger(context: Context): void {
  const { draws, isPostgres } = context
  const table = maybeView(context, side(context))
  const bodies = [
    `INSERT INTO ${table} VALUES (NEW.id, NEW.tenant_id, NEW.n)`,
    `UPDATE ${table} SET n = n + 1 WHERE ${scope(context, 'NEW.tenant_id')}`,
  ]
  if (isPostgres)
    bodies.push(`EXECUTE 'UPDATE si' || '${table.replace(/^(side|view)/, 'de')} SET n = n + 1'`)
  trigger(
    context,
    'AFTER INSERT',
    'items',
    draws.pick(table.startsWith('side') ? bodies : bodies.slice(0, 2)),
  )
}

function readingTrigger(context: Context): void {
  const when = context.draws.pick(['BEFORE INSERT', 'BEFORE UPDATE'])
  trigger(context, when, 'items', assign(context, 'n', lookup(context, 'NEW.tenant_id')))
}

function localTrigger(context: Context): void {
  const body = context.draws.pick([
    assign(context, 'n', 'NEW.n + 1'),
    assign(context, 'name', 'lower(NEW.name)'),
  ])
  trigger(context, context.draws.pick(['BEFORE INSERT', 'BEFORE UPDATE']), 'items', body)
}

function triggerOnItems(context: Context): void {
  const table = side(context)
  const body = `UPDATE items SET n = n + 1 WHERE ${context.draws.pick(['tenant_id = NEW.tenant_id', 'n >= 0'])}`
  trigger(context, 'AFTER UPDATE', table, body)
}

function uniqueIndex(context: Context): void {
  const { draws, isPostgres, engine } = context
  const forms = ['(name)', '(tenant_id, name)', '(name, state)']
  if (isPostgres)
    forms.push(
      '(lower(name))',
      "(name) WHERE state = 'open'",
      "(lower(name)) WHERE state <> 'open'",
    )
  else forms.push('(name(6))')
  if (engine === 'mysql') forms.push('((lower(name)))', "((if(state = 'open', name, NULL)))")
  context.statements.push(
    `CREATE UNIQUE INDEX ${context.name('index')} ON items ${draws.pick(forms)}`,
  )
}

function foreignKey(context: Context): void {
  const [table, column] = [side(context), context.name('parent')]
  const action = context.draws.pick(['ON DELETE CASCADE', 'ON DELETE CASCADE ON UPDATE CASCADE'])
  context.statements.push(
    `ALTER TABLE items ADD ${column} int DEFAULT 2`,
    `ALTER TABLE items ADD FOREIGN KEY (tenant_id, ${column}) REFERENCES ${table} (tenant_id, id) ${action}`,
  )
}

function defaultValue(context: Context): void {
  const column = context.name('value')
  const value = context.draws.pick([() => '7', () => lookup(context, '3', true)])()
  context.statements.push(`ALTER TABLE items ADD ${column} bigint DEFAULT ${value}`)
  context.queries.push(`SELECT id, ${column} FROM items ORDER BY id`)
}

function sequence(context: Context): void {
  const { draws, statements } = context
  const column = context.name('position')
  const name = `items_${column}_seq`
  const source = draws.pick(['serial', 'identity', 'default', 'trigger'])
  if (source === 'serial') statements.push(`ALTER TABLE items ADD ${column} bigserial`)
  else if (source === 'identity')
    statements.push(`ALTER TABLE items ADD ${column} bigint GENERATED BY DEFAULT AS IDENTITY`)
  else {
    const next = `nextval('${name}')`
    statements.push(
      `CREATE SEQUENCE ${name}`,
      `ALTER TABLE items ADD ${column} bigint${source === 'default' ? ` DEFAULT ${next} + 0` : ''}`,
    )
    if (source === 'trigger')
      trigger(context, 'BEFORE INSERT', 'items', assign(context, column, next))
  }
  context.queries.push(`SELECT id FROM items ORDER BY tenant_id, ${column}`)
  if (draws.pick([true, false])) return
  statements.push(`CREATE UNIQUE INDEX ON items (${column})`)
  context.queries.push(`SELECT count(*) - count(DISTINCT ${column}) AS repeated FROM items`)
  if (draws.pick([true, true, false]))
    context.ownStatements.push(
      (index) => `ALTER SEQUENCE ${name} INCREMENT BY 64 START WITH ${index + 1} RESTART`,
    )
}

function policy(context: Context): void {
  const condition = context.draws.pick([
    () => 'tenant_id % 2 = 0',
    () => `${lookup(context, 'items.tenant_id')} % 3 <> 0`,
    () => `${lookup(context, 'items.tenant_id')} > 20`,
  ])()
  context.statements.push(
    'ALTER TABLE items ENABLE ROW LEVEL SECURITY',
    `CREATE POLICY ${context.name('policy')} ON items USING (${condition})`,
  )
}

const everywhere = [
  writingTrigger,
  readingTrigger,
  localTrigger,
  triggerOnItems,
  uniqueIndex,
  foreignKey,
]

export function generatedSchema(engine: Engine, seed: number): Schema {
  let names = 0
  const context = {
    engine,
    draws: createDraws(seedKey(seed)),
    isPostgres: engine === 'postgres',
    name: (prefix: string) => `${prefix}${++names}`,
    statements: [
      `CREATE TABLE items (id int PRIMARY KEY, tenant_id int NOT NULL, name varchar(20), state varchar(8) NOT NULL DEFAULT 'open',
        n int NOT NULL DEFAULT 0)`,
    ],
    ownStatements: [],
    sides: new Map(),
    queries: [],
  }
  const parts = context.isPostgres
    ? [...everywhere, uniqueIndex, defaultValue, sequence, sequence, policy]
    : [...everywhere, uniqueIndex]
  for (let count = context.draws.pick([1, 2, 2, 3]); count > 0; count--)
    context.draws.pick(parts)(context)
  return context
}
