/**
 * Tells other features whether a table is sharded: by the definitions of this node, or by the guard that another has installed.
 */
import type { HoldfastNode } from '../ports/node.ts'

const tablesByNode = new WeakMap<HoldfastNode, ReadonlySet<string>>()

export function addShardedTables(node: HoldfastNode, tables: Iterable<string>): void {
  tablesByNode.set(node, new Set([...(tablesByNode.get(node) ?? []), ...tables]))
}

export const isShardedTable = (
  node: HoldfastNode,
  table: string,
  triggerNames: readonly string[],
): boolean =>
  tablesByNode.get(node)?.has(table) ||
  triggerNames.some((name) => name.startsWith('holdfast_guard_'))
