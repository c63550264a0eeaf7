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

export function print(source: Source, root: Node, edits: readonly Edit[] = []): Statement {
  const printer = new Printer(source, root)
  return { text: printer.print(root, edits), values: printer.values }
}

/** Prints one statement, and collects its values. */
class Printer {
  readonly values: unknown[] = []
  readonly #source: Source
  readonly #root: Node
  /** On Postgres, the number of each parameter so far: by its index in the user's values, or by the node of our own. */
  readonly #numbers = new Map<number | Node, number>()

  constructor(source: Source, root: Node) {
    this.#source = source
    this.#root = root
  }

  print(node: OwnNode, outerEdits: readonly Edit[]): string {
    const edits = node.edits ?? outerEdits
    if (node.span) return this.#printSpan(node.span, edits)
    if (node.written) return this.print(node.written, edits)
    if (is(node, 'ValueNode')) return this.#placeholder(node)
    if (is(node, 'IdentifierNode')) return this.#source.dialect.quote(node.name)
    if (is(node, 'SelectQueryNode')) {
      const text = selectSql(node, (part) => this.print(part, edits))
      return node === this.#root ? text : `(${text})`
    }
    if (!is(node, 'RawNode')) return this.print(expand(node), edits)
    let text = ''
    for (const [at, fragment] of node.sqlFragments.entries()) {
      const parameter = node.parameters[at]
      text += fragment
      if (parameter) text += this.print(parameter, edits)
    }
    return text
  }

  #placeholder(node: K.ValueNode & OwnNode): string {
    if (this.#source.dialect.name === 'mysql') {
      // A string of our own. Given a value, mysql2 could put it at a question mark inside one of the user's strings.
      if (node.index === undefined)
        return `_utf8mb4 x'${Buffer.from(String(node.value)).toString('hex')}' COLLATE utf8mb4_bin`
      this.values.push(node.value)
      return '?'
    }
    const id = node.index ?? node
    if (!this.#numbers.has(id)) {
      this.values.push(node.value)
      this.#numbers.set(id, this.values.length)
    }
    const number = this.#numbers.get(id)
    return node.type ? `($${number}::${node.type})` : `$${number}`
  }

  /** The user's text, with the changes that lie in it. Of nested changes, only the outermost applies. */
  #printSpan(span: Span, edits: readonly Edit[]): string {
    const { statement, replacements } = this.#source
    const changes = [...replacements, ...edits, ...statement.parameters]
      .filter(({ start, end }) => start >= span.start && end <= span.end)
      .sort(byPosition)
    let text = ''
    let offset = span.start
    let replacedTo = -1
    for (const change of changes) {
      if (change.start < offset || change.end <= replacedTo) continue
      text += statement.text.slice(offset, change.start)
      if ('text' in change) text += change.text
      else if ('node' in change) text += this.print(change.node, edits)
      else text += this.print(parameterNode(this.#source, change), edits)
      offset = change.end
      if ('node' in change) replacedTo = offset
    }
    return text + statement.text.slice(offset, span.end)
  }
}

/** At one offset, insertions come first, and then the longest span. */
function byPosition(one: Span, other: Span): number {
  const isInsertion = ({ start, end }: Span): number => Number(start === end)
  return one.start - other.start || isInsertion(other) - isInsertion(one) || other.end - one.end
}
