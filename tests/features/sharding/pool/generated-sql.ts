/** Seeded SQL for the shop. Each statement has one right answer, up to the order of its rows. Ids stay unique. */
import {
  createDraws,
  type Draws,
  seedKey,
} from '../../../../src/testing/simulator/seeded-random.ts'
import type { Engine } from './shop.ts'

/** Something after FROM, with its columns for a user, an order and any number. */
interface Relation {
  readonly sql: string
  readonly user: string
  readonly order: string
  readonly number: string
}

interface Context {
  readonly draws: Draws
  readonly engine: Engine
  /** Most conditions of a statement name this user. */
  user: number
  names: number
  nextId: number
}

const columns = {
  users: ['id', 'id', 'id'],
  orders: ['user_id', 'id', 'cents'],
  order_items: ['user_id', 'order_id', 'quantity'],
  products: ['id', 'id', 'id'],
}

const choose = <Result>({ draws }: Context, ...choices: (() => Result)[]) => draws.pick(choices)()
const some = <Item>({ draws }: Context, max: number, make: () => Item) =>
  Array.from({ length: 1 + draws.below(max) }, make)
const anyUser = (c: Context) => (c.draws.happens(0.75) ? c.user : 1 + c.draws.below(9))
const anyOrder = (c: Context) => 10 * anyUser(c) + 1 + c.draws.below(3)
/** Braces mark a parameter. */
const value = (c: Context, number: number) =>
  c.draws.happens(0.02) ? 'NULL' : c.draws.pick([`${number}`, `{${number}}`, `'${number}'`])

function named(sql: string, alias: string, names: readonly string[]): Relation {
  const [user, order, number] = names.map((name) => `${alias}.${name}`)
  return { sql: sql === alias ? sql : `${sql} ${alias}`, user, order, number }
}

function relation(c: Context, depth: number, outer: Relation[] = []): Relation {
  const alias = `t${c.names++}`
  const table = c.draws.pick([
    'users',
    'users',
    'orders',
    'orders',
    'orders',
    'order_items',
    'order_items',
    'products',
  ])
  if (depth <= 0 || c.draws.happens(0.7)) return named(table, alias, columns[table])
  const isLateral = outer.length > 0 && c.engine !== 'mariadb' && c.draws.happens(0.4)
  const sql = `${isLateral ? 'LATERAL ' : ''}(${query(c, depth - 1, isLateral ? outer : [])})`
  return named(sql, alias, ['u', 'o', 'n'])
}

function link(c: Context, one: Relation, other: Relation): string {
  const byUser = () => `${one.user} = ${other.user}`
  const byOrder = () => `${other.order} = ${one.order}`
  if (c.draws.happens(0.88)) return choose(c, byUser, byUser, byUser, byOrder)
  return choose(
    c,
    () => `${one.number} = ${other.user}`,
    () => `${one.user} = ${other.user} + 1`,
    () => `(${byUser()} OR ${one.user} = ${anyUser(c)})`,
    () => `${one.user} = coalesce(${other.user}, 2)`,
  )
}

function condition(c: Context, relations: Relation[], depth: number): string {
  const { user, order, number } = c.draws.pick(relations)
  const inner = () => condition(c, relations, depth - 1)
  const not = c.draws.pick(['', '', 'NOT '])
  const byKey = () => `${user} = ${value(c, anyUser(c))}`
  if (depth <= 0 || c.draws.happens(0.4)) {
    return choose(
      c,
      byKey,
      byKey,
      byKey,
      () => `${value(c, anyOrder(c))} = ${order}`,
      () => `${user} ${not}IN (${some(c, 3, () => value(c, anyUser(c)))})`,
      () => `(${user}, ${order}) IN (${some(c, 3, () => `(${anyUser(c)}, ${anyOrder(c)})`)})`,
      () => `${number} > ${c.draws.pick([1, 3, 500])}`,
      () => `${user} IS ${not}NULL`,
    )
  }
  function membership(): string {
    const { sql, all } = rows(c, depth - 1, [])
    const role = c.draws.pick(['user', 'user', 'order'])
    return `${{ user, order }[role]} ${not}IN (SELECT ${c.draws.pick(all)[role]} ${sql})`
  }
  return choose(
    c,
    () => `${byKey()} AND ${inner()}`,
    () => `(${inner()} AND ${inner()})`,
    () => `(${inner()} OR ${inner()})`,
    () => c.draws.pick([`NOT (${inner()})`, `(${inner()}) IS NOT TRUE`]),
    () =>
      `${not}EXISTS (SELECT ${c.draws.pick(['1', '1', 'count(*)'])} ${rows(c, depth - 1, relations).sql})`,
    () => `(SELECT count(*) ${rows(c, depth - 1, relations).sql}) > ${c.draws.below(3)}`,
    membership,
  )
}

function rows(c: Context, depth: number, outer: Relation[], first = relation(c, depth)) {
  const all = [first]
  let sql = `FROM ${first.sql}`
  while (all.length < 2 + Math.min(depth, 1) && c.draws.happens(0.45)) {
    const type = c.draws.pick([
      '',
      '',
      '',
      'LEFT',
      'LEFT',
      'LEFT',
      'RIGHT',
      c.engine === 'postgres' ? 'FULL' : '',
    ])
    const next = relation(c, depth, /RIGHT|FULL/.test(type) ? [] : all)
    const on = [type === 'FULL' ? `${next.user} = ${first.user}` : link(c, next, c.draws.pick(all))]
    if (c.draws.happens(0.15)) on.push(link(c, next, c.draws.pick(all)))
    all.push(next)
    if (type !== 'FULL' && c.draws.happens(0.3)) on.push(condition(c, all, depth - 1))
    sql += ` ${type} JOIN ${next.sql} ON ${on.join(' AND ')}`
  }
  const where =
    outer[0] && c.draws.happens(0.9) ? [link(c, c.draws.pick(all), c.draws.pick(outer))] : []
  if (c.draws.happens(depth > 1 ? 0.9 : 0.45)) where.push(condition(c, [...all, ...outer], depth))
  return { sql: where[0] ? `${sql} WHERE ${where.join(' AND ')}` : sql, all }
}

/** Its columns are `u`, `o` and `n`. */
function query(c: Context, depth: number, outer: Relation[], first?: Relation): string {
  const { sql, all } = rows(c, depth, outer, first)
  const [{ user }, { order, number }] = [c.draws.pick(all), c.draws.pick(all)]
  const select = (last = number) => `SELECT ${user} AS u, ${order} AS o, ${last} AS n ${sql}`
  return choose(
    c,
    select,
    select,
    select,
    () => select().replace('SELECT', 'SELECT DISTINCT'),
    () =>
      `${select()} ORDER BY n DESC, o, u LIMIT ${1 + c.draws.below(6)} OFFSET ${c.draws.below(2)}`,
    () => `SELECT ${user} AS u, max(${order}) AS o, count(*) AS n ${sql} GROUP BY ${user}`,
    () =>
      `SELECT min(${user}) AS u, count(${order}) AS o, ${number} AS n ${sql} GROUP BY ${number}`,
    () => `SELECT min(${user}) AS u, max(${order}) AS o, count(*) AS n ${sql}`,
    () => select(`count(*) OVER (${c.draws.pick(['', `PARTITION BY ${user}`])})`),
    () => select(`(SELECT count(*) ${rows(c, depth - 1, all).sql})`),
    () => `${select()} ${c.draws.pick(['UNION', 'UNION ALL'])} (${query(c, depth - 1, [])})`,
  )
}

function read(c: Context): string {
  if (c.draws.happens(0.85)) return query(c, 2, [])
  const [one, other] = ['x', 'y'].map((alias) => named('w', alias, ['u', 'o', 'n']))
  const twice = `SELECT x.*, y.n AS m FROM w x JOIN w y ON ${link(c, one, other)} WHERE ${condition(c, [one, other], 0)}`
  return `WITH w AS (${query(c, 1, [])}) ${c.draws.happens(0.3) ? twice : query(c, 2, [], one)}`
}

function write(c: Context): string {
  const isPostgres = c.engine === 'postgres'
  const table = c.draws.pick(['orders', 'order_items'])
  const target = named(table, table, columns[table])
  const column = columns[table][2]
  const where = `WHERE ${condition(c, [target], 2)}`
  const tail = c.draws.pick([
    '',
    isPostgres ? `RETURNING id, ${column}` : `ORDER BY ${column}, id LIMIT 2`,
  ])
  const set = `SET ${column} = (${target.number} * 7 + 1) % 1000`
  const orders = 'INSERT INTO orders (id, user_id, cents)'
  const known = () => [...new Set(some(c, 4, () => anyOrder(c)))]
  const upsert = isPostgres
    ? 'ON CONFLICT (id) DO UPDATE SET cents = orders.cents + 1, user_id = excluded.user_id RETURNING id'
    : 'ON DUPLICATE KEY UPDATE cents = orders.cents + 1, user_id = VALUES(user_id)'
  const other = relation(c, 0)
  const joined = `WHERE ${link(c, other, target)} AND ${condition(c, [target, other], 0)}`
  return choose(
    c,
    () => `UPDATE ${table} ${set} ${where} ${tail}`,
    () => `UPDATE ${table} ${set}, user_id = ${target.user} ${where}`,
    () => `UPDATE ${table} SET ${column} = (SELECT count(*) ${rows(c, 0, [target]).sql}) ${where}`,
    () =>
      isPostgres
        ? `UPDATE ${table} ${set} FROM ${other.sql} ${joined}`
        : `UPDATE ${other.sql}, ${table} SET ${target.number} = 2 ${joined}`,
    () => `DELETE FROM ${table} ${where} AND id % 3 = ${c.draws.below(3)} ${tail}`,
    () => `SELECT id FROM ${table} ${where} FOR UPDATE`,
    () => `${orders} VALUES ${some(c, 3, () => `({${c.nextId++}}, ${value(c, anyUser(c))}, 5)`)}`,
    () =>
      `${orders} VALUES ${known().map((id) => `(${id}, {${Math.floor(id / 10)}}, 5)`)} ${upsert}`,
    () =>
      `INSERT INTO order_items VALUES ${known().map((id) => `(${c.nextId++}, {${id}}, ${Math.floor(id / 10)}, 1, 2)`)}`,
    () => `INSERT INTO order_items SELECT id + ${100 * c.nextId++}, id, user_id, 1, 1 FROM orders
      WHERE id BETWEEN ${10 * c.user} AND ${10 * c.user + 19} AND ${condition(c, [named('orders', 'orders', columns.orders)], 1)}`,
  )
}

export function* generatedSql(engine: Engine, seed: number) {
  const c: Context = {
    draws: createDraws(seedKey(seed)),
    engine,
    user: 1,
    names: 0,
    nextId: 10_000 * (1 + (seed % 100)),
  }
  for (;;) {
    Object.assign(c, { user: 1 + c.draws.below(8), names: 0 })
    const isWrite = c.draws.happens(0.3)
    const values: number[] = []
    const text = (isWrite ? write(c) : read(c)).replaceAll(/\{(\d+)\}/g, (_, number) => {
      values.push(Number(number))
      return '?'
    })
    yield { text, values, isWrite, isAtomic: c.draws.happens(0.7) }
  }
}
