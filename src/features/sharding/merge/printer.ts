/**
 * Prints the merger's nodes for the pool, in place of Kysely's compiler. The user's own SQL is in them as spans of its text.
 */
import type * as K from 'kysely'
import type { Dialect, Statement } from '../database/dialects.ts'
import { joinNodes } from '../query/physical.ts'
import { columnOf, identifier, is, type Node, raw } from '../query/tree.ts'
import type { Edit, Parameter, ParsedStatement, Span } from '../sql/syntax/tree.ts'

export interface Source {
  readonly statement: ParsedStatement
  readonly values: readonly unknown[]
  readonly dialect: Dialect
  /** The casts of parameters, by their start. */
  readonly parameterTypes?: ReadonlyMap<number, string>
  /** They come before any edit inside them. */
  readonly replacements: readonly (Span & { readonly node: Node })[]
}

/** What the pool adds to Kysely's nodes. */
interface OwnNode extends Node {
  readonly span?: Span
  /** Printed in place of the node. */
  readonly written?: Node
  /** For all spans below. */
  readonly edits?: readonly Edit[]
  readonly index?: number
  readonly type?: string | undefined
}

/** @param kind `ReferenceNode` if it is a value of the row. */
export const spanNode = (
  { start, end }: Span,
  kind: 'ValueNode' | 'ReferenceNode' = 'ValueNode',
): OwnNode => ({ kind, span: { start, end } })

/** MySQL has a new parameter for each use of a value, so there equal values make equal nodes. */
export const parameterNode = (
  { values, dialect, parameterTypes }: Source,
  { index, start }: Parameter,
): K.ValueNode & OwnNode => ({
  kind: 'ValueNode',
  value: values[index],
  index: dialect.name === 'postgres' ? index : 0,
  type: parameterTypes?.get(start),
})

/** Visits the nodes in the order of the text, which is that of MySQL's parameters. */
function selectSql(query: K.SelectQueryNode, visit: (node: Node) => string): string {
  const one = (keyword: string, node?: Node): string => (node ? ` ${keyword} ${visit(node)}` : '')
  const all = (keyword: string, nodes?: readonly Node[]): string =>
    nodes ? ` ${keyword} ${nodes.map(visit)}` : ''
  const selections = query.selections?.map(({ selection }) => selection)
  const groups = query.groupBy?.items.map(({ groupBy }) => groupBy)
  const order = query.orderBy?.items.map(
    ({ orderBy, direction }) => raw`${orderBy} ${direction ?? ''}`,
  )
  return (
    one('', query.with) +
    (query.frontModifiers?.length ? ' select distinct' : ' select') +
    (query.distinctOn ? ` distinct on (${query.distinctOn.map(visit)})` : '') +
    all('', selections) +
    all('from', query.from?.froms) +
    one('where', query.where?.where) +
    all('group by', groups) +
    one('having', query.having?.having) +
    all('order by', order) +
    one('limit', query.limit?.limit) +
    one('offset', query.offset?.offset)
  )
}

/** The same in simpler nodes. */
function expand(node: Node): Node {
  if (is(node, 'AliasNode')) return raw`${node.node} as ${node.alias}`
  if (is(node, 'AggregateFunctionNode')) {
    const filter = node.filter ? raw` filter (where ${node.filter.where})` : ''
    return raw`${node.func}(${node.distinct ? 'distinct ' : ''}${joinNodes(node.aggregated, ', ')})${filter}`
  }
  const column = columnOf(node)
  return column ? raw`${identifier(column.table ?? '')}.${identifier(column.name)}` : raw`*`
}

export function print(source: Source, root: Node, rootEdits: readonly Edit[] = []): Statement {
  const { statement, dialect, replacements } = source
  const values: unknown[] = []
  const numbers = new Map<number | Node, number>()

  function placeholder(node: K.ValueNode & OwnNode): string {
    // A string of our own. Given a value, mysql2 could put it at a question mark inside one of the user's strings.
    if (dialect.name === 'mysql' && node.index === undefined)
      return `_utf8mb4 x'${Buffer.from(String(node.value)).toString('hex')}' COLLATE utf8mb4_bin`
    const id = node.index ?? node
    if (dialect.name === 'mysql' || !numbers.has(id)) numbers.set(id, values.push(node.value))
    if (node.type) return `($${numbers.get(id)}::${node.type})`
    return dialect.name === 'mysql' ? '?' : `$${numbers.get(id)}`
  }

  function printSpan(span: Span, edits: readonly Edit[]): string {
    const isInsertion = ({ start, end }: Span): number => Number(start === end)
    const changes = [...replacements, ...edits, ...statement.parameters]
      .filter(({ start, end }) => start >= span.start && end <= span.end)
      .sort((a, b) => a.start - b.start || isInsertion(b) - isInsertion(a) || b.end - a.end)
    let [text, offset, replacedTo] = ['', span.start, -1]
    for (const change of changes) {
      if (change.start < offset || change.end <= replacedTo) continue
      text += statement.text.slice(offset, change.start)
      text +=
        'text' in change
          ? change.text
          : visit('node' in change ? change.node : parameterNode(source, change), edits)
      offset = change.end
      if ('node' in change) replacedTo = offset
    }
    return text + statement.text.slice(offset, span.end)
  }

  function visit(node: OwnNode, outer: readonly Edit[]): string {
    const edits = node.edits ?? outer
    if (node.span) return printSpan(node.span, edits)
    if (node.written) return visit(node.written, edits)
    if (is(node, 'ValueNode')) return placeholder(node)
    if (is(node, 'IdentifierNode')) return dialect.quote(node.name)
    if (is(node, 'SelectQueryNode')) {
      const text = selectSql(node, (part) => visit(part, edits))
      return node === root ? text : `(${text})`
    }
    if (!is(node, 'RawNode')) return visit(expand(node), edits)
    const { sqlFragments, parameters } = node
    return sqlFragments.reduce(
      (text, fragment, at) =>
        text + fragment + (parameters[at] ? visit(parameters[at], edits) : ''),
      '',
    )
  }

  return { text: visit(root, rootEdits), values }
}
