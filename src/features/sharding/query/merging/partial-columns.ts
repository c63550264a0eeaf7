/**
 * The final query asks for the values that it needs by their expressions, and these become the columns of the partial query.
 */
import { fingerprint, type Node } from '../tree.ts'

/** The columns of the partial query. Each expression is there once. */
export interface PartialColumns {
  readonly nodes: readonly Node[]
  readonly grouped: ReadonlySet<number>
  /** Positions start at 1. Each of these three methods adds the expression if it is new. */
  position(node: Node): number
  name(node: Node): string
  group(node: Node): string
  /** Gives the node a column of its own, even if an equal one has one. */
  separate(node: Node): void
}

export function createPartialColumns(): PartialColumns {
  const nodes: Node[] = []
  const positions = new Map<string | Node, number>()
  const grouped = new Set<number>()
  function position(node: Node): number {
    const key = positions.has(node) ? node : fingerprint(node)
    const at = positions.get(key) ?? nodes.push(node)
    positions.set(key, at).set(node, at)
    return at
  }
  const name = (node: Node): string => `holdfast_${position(node)}`
  function group(node: Node): string {
    grouped.add(position(node))
    return name(node)
  }
  function separate(node: Node): void {
    const isRepeated = !positions.has(node) && positions.has(fingerprint(node))
    if (isRepeated) positions.set(node, nodes.push(node))
    else position(node)
  }
  return { nodes, grouped, position, name, group, separate }
}
