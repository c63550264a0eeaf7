/** Random queries over orders and their items. Each has a total order, so that it has one right answer. */
import type { Expression, Kysely, OrderByItemBuilder, SelectQueryBuilder } from 'kysely'

// biome-ignore lint/suspicious/noExplicitAny: the columns of a random query have no static type
export type Untyped = any
export type Tables = Kysely<Untyped>
export type Select = SelectQueryBuilder<Untyped, Untyped, Untyped>

export function seeded(seed: number) {
  let state = Math.imul(seed, 0x9e3779b1)
  function below(bound: number): number {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0
    return Math.floor((state / 2 ** 32) * bound)
  }
  const pick = <Item>(items: readonly Item[]): Item => items[below(items.length)] as Item
  const some = <Item>(items: readonly Item[], limit: number): Item[] => [
    ...new Set(Array.from({ length: 1 + below(limit) }, () => pick(items))),
  ]
  return { below, pick, some }
}

export function randomQuery(tables: Tables, seed: number, hasNullsLast: boolean): Select {
  const { below, pick, some } = seeded(seed)
  const { fn } = tables
  const join = pick([undefined, undefined, 'innerJoin', 'leftJoin'] as const)
  let query: Select = tables.selectFrom('orders as o')
  if (join) {
    query = query[join as 'leftJoin']('items as i', (on) =>
      on.onRef('i.user_id', '=', 'o.user_id').onRef('i.order_id', '=', 'o.id'),
    )
  }
  const numbers = ['cents', 'price', ...(join ? ['quantity'] : [])]
  const columns = [...numbers, 'o.user_id', 'city', 'o.city', 'placed']
  const conditions = [
    () => query.where('o.user_id', '=', below(40)),
    () => query.where('o.user_id', 'in', [below(40), below(40), below(40), below(40)]),
    () => query.where((eb) => eb('o.user_id', '=', below(40)).or('o.user_id', '=', below(40))),
    () => query.where((eb) => eb('o.user_id', '=', below(40)).or('cents', '>', below(20))),
    () => query.where((eb) => eb.not(eb('o.user_id', '=', below(40)))),
    () => query.where('city', 'in', ['Bern', 'athens', "l'Aquila?"]),
    () => query.where(pick(columns), pick(['is', 'is not', 'is not']), null),
    () => query.where(pick(numbers), pick(['<', '>=']), below(15)),
  ]
  for (let count = below(3); count > 0; count--) query = pick(conditions)()

  const aggregates = [
    () => fn.countAll(),
    () => fn.count(pick(columns)),
    () => fn.count(pick(columns)).distinct(),
    () => fn.sum(pick(numbers)),
    () => fn.sum(pick(numbers)).distinct(),
    () => fn.avg(pick(numbers)),
    () => fn.min(pick(columns)),
    () => fn.max(pick(columns)),
  ]
  const chosen = some(columns, 2)
  const named = chosen.map((column, at) => `${column} as c${at}`)
  const sums = some(aggregates, 4).map((make, at) => make().as(`a${at}`))
  let order: (string | Expression<unknown>)[] = chosen.map((column, at) => pick([column, `c${at}`]))
  const shape = pick(['rows', 'rows', 'distinct', 'groups', 'groups', 'total'])
  if (shape === 'total') return query.select(sums)
  query = query.select(named)
  if (shape === 'distinct') query = query.distinct()
  if (shape === 'rows') {
    order = [...some(columns, 2), 'o.id', ...(join ? ['line'] : [])]
    if (below(3) === 0) query = query.selectAll('o')
  }
  if (shape === 'groups') {
    query = query.select(sums).groupBy(chosen)
    if (below(3) === 0) query = query.having(fn.countAll(), '>', below(4))
    order.unshift(...pick([[], ['a0'], [fn.max('cents')]]))
  }
  for (const item of order) {
    query = query.orderBy(item, (by: OrderByItemBuilder) => {
      const directed = by[pick(['asc', 'desc'] as const)]()
      return hasNullsLast && below(4) === 0 ? directed.nullsLast() : directed
    })
  }
  query = query.limit(pick([1, 5, 20, 1_000]))
  return below(3) === 0 ? query.offset(below(8)) : query
}
