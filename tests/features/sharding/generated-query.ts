/** A seeded query over a generated schema. It has a total order, so that it has one right answer. */
import { type ExpressionWrapper, expressionBuilder, type OrderByItemBuilder } from 'kysely'
import type { ColumnType } from './column-types.ts'
import type { Engine } from './fixture.ts'
import type { Schema } from './generated-schema.ts'
import { type Select, seeded, type Tables, type Untyped } from './random-query.ts'

interface Term extends Pick<ColumnType, 'kind' | 'probes'> {
  readonly sql?: string
  readonly node: ExpressionWrapper<Untyped, Untyped, Untyped>
}

const eb: Untyped = expressionBuilder()
/** Whether DISTINCT gives one as a number or as bytes depends on the plan of MySQL or MariaDB. */
const isBit = ({ sql = '' }: Term): boolean => /^BIT\((1|12)\)/.test(sql)
const counted = { kind: 'number', probes: [1, 2, '2'] } as const

function termMakers(schema: Schema, engine: Engine, seed: number, isJoined: boolean) {
  const { below, pick } = seeded(seed + 1_000_000)
  const columns: Term[] = schema.columns
    .filter(({ table }) => isJoined || table === 'orders')
    .map((one) => ({ ...one, node: eb.ref(below(2) ? one.name : `${one.table[0]}.${one.name}`) }))
  const owner: Term = { kind: 'ordered', probes: schema.keys, node: eb.ref('o.owner') }
  const id: Term = { ...counted, node: eb.ref('o.id') }
  const column = (...kinds: Term['kind'][]): Term =>
    pick([...columns, ...columns, owner, id].filter(({ kind }) => kinds.includes(kind)))
  const comparable = () => column('number', 'text', 'ordered', 'sortable')

  function condition({ node, probes }: Term) {
    if (probes.length === 0 || below(6) === 0) return eb(node, pick(['is', 'is not']), null)
    if (below(6) === 0) return eb(node, pick(['in', 'not in']), [pick(probes), pick(probes)])
    if (below(8) === 0) return eb.between(node, pick(probes), pick(probes))
    return eb(node, pick(['=', '<>', '<', '>=']), pick(probes))
  }

  /** @param number literals keep an expression equal to itself in GROUP BY, where Postgres tells parameters apart. */
  function derived(term: Term, number = eb.lit): Term {
    const { node, kind } = term
    if (kind === 'number' && below(3) === 0) {
      const made = pick([
        () => eb.parens(eb(node, pick(['+', '*', '/']), number(2))),
        () => eb.fn.coalesce(node, number(0)),
        () => eb.fn('abs', [node]),
        () => eb.fn('nullif', [node, number(2)]),
        () => eb.case().when(node, '>', number(1)).then(node).else(eb.lit(-1)).end(),
      ])
      return { kind: 'ordered', probes: term.probes, node: made() }
    }
    if (kind !== 'text' || below(4) > 0) return term
    if (below(2)) return { ...counted, node: eb.fn('length', [node]) }
    return { ...term, node: eb.fn(pick(['lower', 'upper']), [node]) }
  }

  function aggregate(): Term {
    const func = pick(['count', 'sum', 'avg', 'min', 'max'])
    if (func === 'count' && below(2)) return { ...counted, node: eb.fn.countAll() }
    const isExtreme = func === 'min' || func === 'max'
    const plain = isExtreme ? column('number', 'text', 'ordered') : column('number')
    const argument = func === 'count' ? comparable() : isExtreme ? derived(plain) : plain
    let node = eb.fn[func](argument.node)
    if (!isExtreme && below(3) === 0) node = node.distinct()
    else if (/sqlite|postgres/.test(engine) && below(5) === 0)
      node = node.filterWhere(condition(comparable()))
    // Whether MySQL rounds an average before further arithmetic depends on the plan.
    if (func === 'avg' && engine === 'mysql') return { ...counted, kind: 'ordered', node }
    return { ...(isExtreme ? argument : counted), node }
  }
  return { column, comparable, condition, derived, aggregate, owner, id }
}

/** Joins the broadcast table `kinds`, on either side. Rows of both tables have no match, one or several. */
function withBroadcast(tables: Tables, seed: number): { query: Select; isJoined: boolean } {
  const { pick } = seeded(seed + 2_000_000)
  const join = pick([undefined, undefined, 'innerJoin', 'leftJoin', 'leftJoin'] as const)
  if (join === undefined) return { query: tables.selectFrom('orders as o'), isJoined: false }
  const [left, right] = pick([
    ['orders as o', 'kinds as k'],
    ['kinds as k', 'orders as o'],
  ] as const)
  const query = (tables.selectFrom(left) as Select)[join as 'leftJoin'](right, (on) =>
    on.onRef('o.id', '>=', 'k.low').onRef('o.id', '<', 'k.high'),
  )
  return { query, isJoined: true }
}

export function generatedQuery(
  tables: Tables,
  schema: Schema,
  engine: Engine,
  seed: number,
  hasBroadcast = false,
): Select {
  const { below, pick } = seeded(seed)
  const several = <Item>(limit: number, make: () => Item): Item[] =>
    Array.from({ length: 1 + below(limit) }, make)
  const join = pick([undefined, undefined, 'innerJoin', 'leftJoin'] as const)
  const make = termMakers(schema, engine, seed, join !== undefined)
  const { column, comparable, condition, derived, aggregate, owner, id } = make
  const start = hasBroadcast ? withBroadcast(tables, seed) : undefined
  let query: Select = start?.query ?? tables.selectFrom('orders as o')
  if (join) {
    query = query[join as 'leftJoin']('items as i', (on) =>
      on.onRef('i.owner', '=', 'o.owner').onRef('i.order_id', '=', 'o.id'),
    )
  }
  if (below(3) === 0) query = query.where(condition(comparable()))
  if (below(8) === 0) query = query.where(eb.or([condition(owner), condition(comparable())]))
  if (below(8) === 0)
    query = query.where(
      'o.owner',
      'in',
      several(4, () => pick(schema.keys)),
    )
  if (start && below(5) === 0)
    query = query.where(
      'o.id',
      'in',
      several(3, () => below(3) * 100 + below(12)),
    )
  const select = (terms: Term[]): Select =>
    query.select(terms.map(({ node }, at) => node.as(`x${at}`)))
  const byAlias = (terms: Term[]) => terms.map(({ node }, at) => (below(2) ? `x${at}` : node))
  const aggregates = () => several(3, () => derived(aggregate(), pick([eb.lit, eb.val])))
  const shape = pick(['rows', 'rows', 'distinct', 'groups', 'groups', 'groups', 'total'])
  let order: unknown[]
  if (shape === 'total') {
    query = select(aggregates())
    return below(6) === 0 ? query.having(condition(aggregate())) : query
  }
  if (shape === 'rows') {
    query = select(
      several(3, () => derived(column('number', 'text', 'ordered', 'sortable', 'opaque'))),
    )
    if (below(2) === 0) query = query.selectAll(pick(['o', join ? 'i' : 'o']))
    order = [...several(2, () => derived(comparable()).node), id.node, ...(join ? ['line'] : [])]
    if (start?.isJoined) [query, order] = [query.select('k.label'), [...order, 'k.kind']]
  } else if (shape === 'distinct') {
    const terms = several(2, comparable).map((term) => (isBit(term) ? id : derived(term)))
    query = select(terms).distinct()
    // MariaDB 10.11 itself drops rows of a DISTINCT over a BLOB if ORDER BY repeats a `nullif`.
    order = byAlias(terms).map((item, at) => (engine === 'mariadb' ? `x${at}` : item))
  } else {
    const plain = several(2, comparable)
    if (start?.isJoined && below(2)) plain.push({ ...counted, node: eb.ref('k.kind') })
    const groups = plain.map((term) => derived(term))
    const columns = groups.filter((term) => plain.includes(term))
    const shown = groups
      .slice(below(2))
      .map((term) => (columns.includes(term) ? derived(term) : term))
    const terms = [...shown, ...aggregates()]
    // MariaDB 10.11 itself lets a NULL pass `having uuid <> …`.
    const filtered = columns.filter(
      ({ sql = '' }) => engine !== 'mariadb' || !/UUID|INET/.test(sql),
    )
    // Whether `min` of an ENUM sorts by name or by position depends on the plan.
    const ranks = [
      [terms[shown.length], `x${shown.length}`],
      ...[aggregate()].map((term) => [term, term.node]),
    ]
      .filter(([term]) => !/^(ENUM|SET)/.test((term as Term).sql ?? ''))
      .map(([, item]) => [item])
    query = select(terms).groupBy(groups.map(({ node }) => node))
    if (below(3) === 0) query = query.having(condition(aggregate()))
    if (below(2) === 0 && filtered.length > 0) query = query.having(condition(pick(filtered)))
    // Only SQLite gives a meaning to the comparison of any type with a number.
    const numbers = columns.filter(({ kind }) => kind === 'number' || engine === 'sqlite')
    if (below(4) === 0 && numbers.length > 0)
      query = query.having(eb(pick(numbers).node, pick(['<', '=', '>=']), eb.fn.countAll()))
    order = [...pick<unknown[]>([[], ...ranks]), ...groups.map(({ node }) => node)]
    // Under DISTINCT, MariaDB 10.11 itself mixes up the aggregates of groups, and MySQL 8.4 drops groups that pass HAVING.
    const isSound = engine !== 'mariadb' && !(engine === 'mysql' && query.toOperationNode().having)
    const hasEnum = terms.some(({ sql = '' }) => /^(ENUM|SET)/.test(sql))
    if (below(6) === 0 && isSound && !hasEnum)
      [query, order] = [query.distinct(), terms.map((_, at) => `x${at}`)]
  }
  for (const item of order) {
    query = query.orderBy(item as string, (by: OrderByItemBuilder) => {
      const directed = by[pick(['asc', 'desc'] as const)]()
      return /sqlite|postgres/.test(engine) && below(4) === 0 ? directed.nullsLast() : directed
    })
  }
  query = query.limit(pick([1, 5, 20, 1_000]))
  return below(4) === 0 ? query.offset(below(4)) : query
}
