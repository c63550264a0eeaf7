/**
 * The dependency graph. Nodes are transactions, and an edge says why one precedes another.
 *
 * Some dependencies are many-to-many: every reader of an empty list precedes every appender to it. To avoid a quadratic number
 * of edges, they pass through *hubs*, auxiliary nodes that keep the graph linear in the size of the history. A path through
 * hubs counts as the edge by which it entered.
 */
import type { Budget } from './budget.ts'

/** Kinds of edges, as bits of a mask. */
export const ww = 1
export const wr = 2
export const rw = 4
export const processOrder = 8
export const realtimeOrder = 16
/** An edge out of a hub. It inherits the kind of the entering edge, and is never masked out. */
export const through = 32

export interface Graph {
  /** Nodes below this are transactions, by their place in the history; the others are hubs. */
  readonly transactions: number
  readonly nodes: number
  readonly edges: number
  /** Edges of node n are those from `offsets[n]` to before `offsets[n + 1]`. */
  readonly offsets: Int32Array
  readonly targets: Int32Array
  readonly kinds: Uint8Array
}

export interface GraphBuilder {
  /** Adds an edge. Self-edges are ignored. */
  link(source: number, target: number, kind: number): void
  hub(): number
  /** Every source came before every target but itself. */
  linkAll(sources: readonly number[], targets: readonly number[], kind: number): void
  readonly edges: number
  graph(): Graph
}

/** An empty graph of so many transactions. Every edge costs a step of the budget. */
export function createGraphBuilder(transactions: number, budget: Budget): GraphBuilder {
  let capacity = 1024
  let sources = new Int32Array(capacity)
  let targets = new Int32Array(capacity)
  let kinds = new Uint8Array(capacity)
  let edges = 0
  let nodes = transactions

  function grow(): void {
    capacity *= 2
    const enlarge = (old: Int32Array): Int32Array<ArrayBuffer> => {
      const next = new Int32Array(capacity)
      next.set(old)
      return next
    }
    sources = enlarge(sources)
    targets = enlarge(targets)
    const nextKinds = new Uint8Array(capacity)
    nextKinds.set(kinds)
    kinds = nextKinds
  }

  function link(source: number, target: number, kind: number): void {
    if (source === target) return
    budget.spend(1)
    if (edges === capacity) grow()
    sources[edges] = source
    targets[edges] = target
    kinds[edges] = kind
    edges += 1
  }

  /** `first → targets[0]`, `first → next → targets[1]` and so on; returns the hubs, in that order. */
  function chain(ends: readonly number[]): readonly number[] {
    const hubs = ends.map(() => nodes++)
    ends.forEach((end, index) => {
      const hub = hubs[index] ?? 0
      link(hub, end, through)
      if (index + 1 < hubs.length) link(hub, hubs[index + 1] ?? 0, through)
    })
    return hubs
  }

  return {
    link,
    hub: () => nodes++,
    linkAll(allSources, allTargets, kind) {
      const from = [...new Set(allSources)]
      const to = [...new Set(allTargets)]
      if (from.length * to.length <= 3 * (from.length + to.length) + 16) {
        for (const source of from) for (const target of to) link(source, target, kind)
        return
      }
      // A node that is both source and target must not reach itself. It enters the forward chain after its own position, and
      // the backward chain before it.
      const positions = new Map(to.map((target, index) => [target, index]))
      const forward = chain(to)
      const backward = from.some((source) => positions.has(source)) ? chain([...to].reverse()) : []
      for (const source of from) {
        const position = positions.get(source)
        const later = forward[position === undefined ? 0 : position + 1]
        const earlier = position === undefined ? undefined : backward[to.length - position]
        if (later !== undefined) link(source, later, kind)
        if (earlier !== undefined) link(source, earlier, kind)
      }
    },
    get edges() {
      return edges
    },
    graph: () => compact(transactions, nodes, edges, sources, targets, kinds),
  }
}

/** Orders the edges by source with a counting sort. */
function compact(
  transactions: number,
  nodes: number,
  edges: number,
  sources: Int32Array,
  targets: Int32Array,
  kinds: Uint8Array,
): Graph {
  const offsets = new Int32Array(nodes + 1)
  for (let edge = 0; edge < edges; edge++) {
    const next = (sources[edge] ?? 0) + 1
    offsets[next] = (offsets[next] ?? 0) + 1
  }
  for (let node = 0; node < nodes; node++) {
    offsets[node + 1] = (offsets[node + 1] ?? 0) + (offsets[node] ?? 0)
  }
  const positions = offsets.slice()
  const sortedTargets = new Int32Array(edges)
  const sortedKinds = new Uint8Array(edges)
  for (let edge = 0; edge < edges; edge++) {
    const source = sources[edge] ?? 0
    const at = positions[source] ?? 0
    positions[source] = at + 1
    sortedTargets[at] = targets[edge] ?? 0
    sortedKinds[at] = kinds[edge] ?? 0
  }
  return { transactions, nodes, edges, offsets, targets: sortedTargets, kinds: sortedKinds }
}

export interface Subgraph {
  readonly graph: Graph
  /** Maps each node of the subgraph to its node in the full graph. */
  readonly origin: Int32Array
}

/**
 * The part of a graph that lies within components: nodes with a component of at least 0, and the edges
 * that stay in one. Transactions keep coming before hubs.
 */
export function cyclicSubgraph(graph: Graph, component: Int32Array, budget: Budget): Subgraph {
  const origin: number[] = []
  const renumbered = new Int32Array(graph.nodes).fill(-1)
  let transactions = 0
  for (let node = 0; node < graph.nodes; node++) {
    if ((component[node] ?? -1) < 0) continue
    if (node < graph.transactions) transactions += 1
    renumbered[node] = origin.length
    origin.push(node)
  }
  const sources: number[] = []
  const targets: number[] = []
  const kinds: number[] = []
  for (const node of origin) {
    for (let edge = graph.offsets[node] ?? 0; edge < (graph.offsets[node + 1] ?? 0); edge++) {
      const target = graph.targets[edge] ?? 0
      if (component[target] !== component[node]) continue
      budget.spend(1)
      sources.push(renumbered[node] ?? 0)
      targets.push(renumbered[target] ?? 0)
      kinds.push(graph.kinds[edge] ?? 0)
    }
  }
  const from = Int32Array.from(sources)
  const to = Int32Array.from(targets)
  const part = compact(transactions, origin.length, from.length, from, to, Uint8Array.from(kinds))
  return { graph: part, origin: Int32Array.from(origin) }
}
