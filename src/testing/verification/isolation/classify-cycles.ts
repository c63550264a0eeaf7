/**
 * Classifies the cycles of a dependency graph by anomaly. The strongly connected components show in linear time whether a
 * class has a cycle, and always yield one. Finding the shortest cycle of the most severe class takes a search with limited
 * effort. A complex history may therefore get a longer example than necessary, but never a wrong verdict.
 */
import { type Budget, type BudgetExhausted, exhaustedLimit } from './budget.ts'
import {
  type CycleSearch,
  type CycleShape,
  classifyCycle,
  createCycleSearch,
  cycleShapes,
  type Hop,
  type NodeFilter,
} from './cycles.ts'
import type { CycleEdge, Findings } from './findings.ts'
import { nameText } from './formatting.ts'
import { cyclicSubgraph, type Graph, processOrder, realtimeOrder, rw, wr, ww } from './graph.ts'
import { type CycleName, type IsolationLevel, levelsBrokenBy } from './levels.ts'
import { type Components, findComponents } from './strongly-connected-components.ts'

export interface ClassifyOptions {
  /** Order edges to consider besides those of data: `processOrder`, `realtimeOrder`. */
  readonly orders: readonly number[]
  /** Why one came before the other, if an edge of this kind joins them. */
  readonly explain: (source: number, target: number, kind: number) => string | undefined
  /** Levels broken by a cycle of this name, where an assumption weakens what it shows. */
  readonly weakest: (name: CycleName) => readonly IsolationLevel[] | undefined
  /** Steps to look for the worst and shortest cycles of one class. */
  readonly effortMax: number
}

/** How many components are searched per class. The smallest come first, as their cycles are shortest. */
const componentsMax = 16

const suffixes: ReadonlyMap<number, '' | '-process' | '-realtime'> = new Map([
  [0, ''],
  [processOrder, '-process'],
  [realtimeOrder, '-realtime'],
])

export function classifyCycles(
  fullGraph: Graph,
  options: ClassifyOptions,
  findings: Findings,
  budget: Budget,
): void {
  const allKinds = options.orders.reduce((mask, order) => mask | order, ww | wr | rw)
  const cyclic = findComponents(fullGraph, { mask: allKinds, rwAdjacent: true }, budget)
  if (cyclic.sizes.length === 0) return
  const { graph, origin } = cyclicSubgraph(fullGraph, cyclic.component, budget)
  const effort = limitedEffort(budget, options.effortMax)
  const certain = createCycleSearch(graph, budget)
  const thorough = createCycleSearch(graph, effort)
  for (const order of [0, ...options.orders]) {
    for (const shape of cycleShapes) {
      const name: CycleName = `${shape.name}${suffixes.get(order) ?? ''}`
      // A cycle through order edges says nothing new about levels that are already broken.
      const broken = (options.weakest(name) ?? levelsBrokenBy(name)).every(findings.isViolated)
      if (order !== 0 && broken) continue
      const walk = { mask: shape.within | order, rwAdjacent: shape.rwAdjacent }
      const found = findComponents(graph, walk, budget)
      if (found.sizes.length === 0) continue
      const report = (hops: readonly Hop[]): void => {
        for (const cycle of simpleCycles(hops)) addCycle(cycle, origin, options, findings)
      }
      effort.refill()
      searchComponents({ graph, shape, order, found, certain, thorough, effort, report })
    }
  }
}

interface ClassSearch {
  readonly graph: Graph
  readonly shape: CycleShape
  readonly order: number
  readonly found: Components
  /** A search that only the overall budget limits. */
  readonly certain: CycleSearch
  /** A search that also stops when `effort` runs out. */
  readonly thorough: CycleSearch
  readonly effort: Effort
  readonly report: (hops: readonly Hop[]) => void
}

function searchComponents(search: ClassSearch): void {
  const { graph, shape, found, effort } = search
  // Where two rw edges must not follow each other, a transaction has two states: reached by an rw edge, or otherwise.
  const width = shape.rwAdjacent ? 1 : 2
  for (const { component, nodes } of smallestComponents(graph, found, width)) {
    const inside = (node: number, cameByRw: boolean): boolean =>
      found.component[width === 1 ? node : node * 2 + (cameByRw ? 1 : 0)] === component
    const first = findAnyCycle(search, nodes, inside)
    if (first !== undefined) search.report(first)
    if (effort.left < 0) continue
    try {
      const best = findShortest(search, nodes, inside)
      if (best !== undefined) search.report(best)
    } catch (error) {
      // The end of the effort only ends this search. The end of the overall budget ends the check.
      const isOutOfEffort = exhaustedLimit(error) !== undefined && effort.left < 0
      if (!isOutOfEffort) throw error
    }
  }
}

/** The transactions of each of the smallest components. */
function smallestComponents(
  graph: Graph,
  found: Components,
  width: number,
): readonly { readonly component: number; readonly nodes: readonly number[] }[] {
  const chosen = [...found.sizes.keys()]
    .toSorted((left, right) => (found.sizes[left] ?? 0) - (found.sizes[right] ?? 0))
    .slice(0, componentsMax)
  const nodesOf = new Map(chosen.map((component) => [component, new Set<number>()]))
  for (let state = 0; state < graph.transactions * width; state++) {
    nodesOf.get(found.component[state] ?? -1)?.add(Math.floor(state / width))
  }
  return chosen.map((component) => ({ component, nodes: [...(nodesOf.get(component) ?? [])] }))
}

/** Some cycle through the component, of whatever class it turns out to be: one search is enough. */
function findAnyCycle(
  { certain, shape, order }: ClassSearch,
  nodes: readonly number[],
  inside: NodeFilter,
): readonly Hop[] | undefined {
  const loose = { ...shape, mask: shape.within | order, lastRw: false, rwTwice: false }
  for (const start of nodes) {
    const hops = certain.from(start, loose, 0, inside, Number.POSITIVE_INFINITY)
    if (hops !== undefined) return hops
  }
  return undefined
}

function findShortest(
  { thorough, shape, order }: ClassSearch,
  nodes: readonly number[],
  inside: NodeFilter,
): readonly Hop[] | undefined {
  let best: readonly Hop[] | undefined
  for (const start of nodes) {
    const hopsMax = best?.length ?? Number.POSITIVE_INFINITY
    best = thorough.from(start, shape, order, inside, hopsMax) ?? best
    if (best?.length === 2) break
  }
  return best
}

interface Effort extends Budget {
  refill(): void
}

/** A budget inside the whole one, for one class of cycles at a time. */
function limitedEffort(budget: Budget, stepsMax: number): Effort {
  let left = stepsMax
  return {
    spend(steps) {
      budget.spend(steps)
      left -= steps
      if (left < 0) throw { spent: 'steps' } satisfies BudgetExhausted
    },
    get left() {
      return left
    },
    refill() {
      left = stepsMax
    },
  }
}

/** Splits a closed walk into simple cycles. */
function simpleCycles(hops: readonly Hop[]): readonly (readonly Hop[])[] {
  const cycles: (readonly Hop[])[] = []
  const open: Hop[] = []
  const indexes = new Map<number, number>()
  for (const hop of hops) {
    indexes.set(hop.source, open.length)
    open.push(hop)
    const start = indexes.get(hop.target)
    if (start === undefined) continue
    const cycle = open.splice(start)
    for (const { source } of cycle) indexes.delete(source)
    cycles.push(cycle)
  }
  return cycles
}

const kindNames: ReadonlyMap<number, CycleEdge['kind']> = new Map([
  [ww, 'ww'],
  [wr, 'wr'],
  [rw, 'rw'],
  [processOrder, 'process'],
  [realtimeOrder, 'realtime'],
])

/** Labels each hop with the strongest dependency between its ends, and classifies the cycle by those. */
function addCycle(
  cycle: readonly Hop[],
  origin: Int32Array,
  { explain, weakest }: ClassifyOptions,
  findings: Findings,
): void {
  const kinds: number[] = []
  const edges = cycle.map((hop): CycleEdge => {
    const source = origin[hop.source] ?? 0
    const target = origin[hop.target] ?? 0
    for (const kind of [ww, wr, hop.kind]) {
      const words = explain(source, target, kind)
      if (words === undefined) continue
      kinds.push(kind)
      return { source, target, kind: kindNames.get(kind) ?? 'ww', words }
    }
    kinds.push(hop.kind)
    return { source, target, kind: kindNames.get(hop.kind) ?? 'ww', words: '' }
  })
  const name = classifyCycle(kinds)
  const transactions = edges.map(({ source }) => source)
  findings.add({ name, transactions, cycle: edges, words: cycleText(edges) }, weakest(name))
}

/** A longer cycle is described by its first edges and its last. */
const edgesShownMax = 12

function cycleText(edges: readonly CycleEdge[]): string {
  const facts = edges.map(({ source, target, words }) => {
    return `${words}, so ${nameText(source)} came before ${nameText(target)}`
  })
  const left = facts.length - edgesShownMax
  if (left > 0) facts.splice(edgesShownMax - 1, left, `(and so on, for ${left} more)`)
  return `${facts.join('; ')}: a contradiction.`
}
