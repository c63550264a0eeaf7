/**
 * SQLite's type affinity in a final query. A column converts what it is compared with, such as `'7'` to 7, but the
 * literals of a merge do not. A CAST has affinity too, and changes no value that already has its type.
 */
import type { ResolvedQuery } from '../names.ts'
import { isComparison, type Node, raw } from '../tree.ts'

/** By the rules of https://sqlite.org/datatype3.html, section 3.1. All numeric affinities compare alike. */
function affinityOf(type: string): 'text' | 'numeric' | undefined {
  if (type.includes('int')) return 'numeric'
  if (/char|clob|text/.test(type)) return 'text'
  return type === '' || type === 'any' || type.includes('blob') ? undefined : 'numeric'
}

const classes = { text: "'text'", numeric: "'integer', 'real'" }

/**
 * For a comparison between a grouped column and an aggregate.
 * @param merged rewrites an operand for the final query. @returns `undefined` if no affinity applies.
 */
export function withAffinity(
  node: Node,
  typeOf: ResolvedQuery['typeOf'],
  merged: (node: Node) => Node,
): Node | undefined {
  if (!isComparison(node)) return undefined
  for (const side of ['leftOperand', 'rightOperand'] as const) {
    const affinity = affinityOf(typeOf(node[side]) ?? '')
    if (affinity === undefined) continue
    const { leftOperand, rightOperand } = node
    const plain = { ...node, leftOperand: merged(leftOperand), rightOperand: merged(rightOperand) }
    const cast = { ...plain, [side]: raw`cast(${plain[side]} as ${affinity})` }
    return raw`iif(typeof(${plain[side]}) in (${classes[affinity]}), ${cast}, ${plain})`
  }
  return undefined
}
