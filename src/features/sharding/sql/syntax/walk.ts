/** Traversal of syntax trees. */
import type {
  Assignment,
  Expression,
  FromItem,
  Item,
  Query,
  Row,
  SqlStatement,
  Write,
} from './tree.ts'

export type SyntaxNode = SqlStatement | Expression | FromItem

const expressions = (items: readonly (Item | undefined)[]) =>
  items.flatMap((item) => (item ? [item.expression] : []))
const assigned = (assignments: readonly Assignment[]) =>
  assignments.flatMap(({ columns, value }) => [...columns, value.expression])
const commonTables = (node: Query | Write) => node.with?.tables.map(({ body }) => body) ?? []

function queryBody(node: Query): readonly SyntaxNode[] {
  if (node.kind === 'set operation') return [node.left, node.right]
  if (node.kind === 'values') return node.samples.flatMap(({ cells }) => expressions(cells))
  return [
    ...expressions(typeof node.distinct === 'boolean' ? [] : node.distinct),
    ...expressions(node.outputs),
    ...(node.from?.items ?? []),
    ...expressions([node.where, ...node.groups, node.having]),
  ]
}

/** `undefined` also for -1, the position of a column that an INSERT does not name. */
export const cellAt = (row: Row | undefined, position: number): Item | undefined =>
  position < 0 ? undefined : row?.cells.at(position)

/** The tables of a join, without those of its subqueries. */
export function joinedItems(item: FromItem): Exclude<FromItem, { kind: 'join' }>[] {
  return item.kind === 'join' ? [...joinedItems(item.left), ...joinedItems(item.right)] : [item]
}

function writeBody(node: Write): readonly SyntaxNode[] {
  if (node.kind === 'insert') {
    const { target = [], assignments = [], conditions = [] } = node.conflict ?? {}
    const source = node.source ? [node.source] : []
    return [node.table, ...source, ...target, ...assigned(assignments), ...expressions(conditions)]
  }
  const from = node.from?.items ?? []
  return [
    ...(from.flatMap(joinedItems).includes(node.table) ? [] : [node.table]),
    ...from,
    ...assigned(node.assignments),
    ...expressions([node.where, ...node.order, node.limit]),
  ]
}

export function childrenOf(node: SyntaxNode): readonly SyntaxNode[] {
  switch (node.kind) {
    case 'select':
    case 'set operation':
    case 'values':
      return [
        ...commonTables(node),
        ...queryBody(node),
        ...expressions([...node.order, node.limit, node.offset]),
        ...node.extras.flatMap(({ operands }) => operands),
      ]
    case 'insert':
    case 'update':
    case 'delete':
      return [...commonTables(node), ...writeBody(node), ...expressions(node.returning)]
    case 'join':
      return [node.left, node.right, ...expressions([node.on])]
    case 'derived':
      return [node.source]
    case 'subquery':
      return [node.query]
    case 'cast':
      return [node.operand]
    case 'operation':
      return node.operands
    case 'call':
      return [
        ...expressions([...node.arguments, ...node.order, node.filter]),
        ...(node.window ?? []),
      ]
    default:
      return []
  }
}

/** Unlike `descendants`, this also parses the rows that are not samples. They follow their `Values`. */
export function* everyDescendant(root: SyntaxNode): Generator<SyntaxNode> {
  for (const node of descendants(root)) {
    yield node
    if (node.kind !== 'values' || node.rows.length === node.samples.length) continue
    const samples = new Set<Row>(node.samples)
    for (const row of node.rows) {
      if (samples.has(row)) continue
      for (const { expression } of row.cells) yield* descendants(expression)
    }
  }
}

/** The node itself and all below it, each once, parents first. */
export function descendants(node: SyntaxNode): SyntaxNode[] {
  const found: SyntaxNode[] = []
  const pending = [node]
  for (let next = pending.pop(); next; next = pending.pop()) {
    found.push(next)
    for (const child of [...childrenOf(next)].reverse()) pending.push(child)
  }
  return found
}
