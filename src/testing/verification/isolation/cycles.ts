/**
 * Finds a short cycle in a component, by a breadth-first search from an edge that the class requires back to its source. Only
 * a limited number of edges is tried, because the verdict is already known.
 *
 * An edge from A to B says that transaction A precedes B: B overwrote a write of A (`ww`), B read a write of A (`wr`), or B
 * overwrote what A had read (`rw`). An *order edge* comes from the order within a process, or from real time. `graph.ts`
 * explains hubs and `through`. The class of a cycle depends on its edges, as `classifyDependencies` shows.
 *
 * Which edge may come next depends on the walk so far. The search therefore visits *states*, numbered `node * flagsCount +
 * flags`, and can reach a node once with each combination of flags.
 *
 * For example, write skew is A -rw-> B -rw-> A. A search for G2-item from A enters B with `cameByRw`, and returns to A with
 * `cameByRw | hadRwTwice`, which `closes` accepts. A search for G-single stops at B, because its `mask` allows no second rw.
 */
import type { Budget } from './budget.ts'
import { type Graph, processOrder, realtimeOrder, rw, through, wr, ww } from './graph.ts'
import type { CycleClass } from './levels.ts'

/** The edges that a class of cycles allows and requires. */
export interface CycleShape {
  readonly name: CycleClass
  /** The kind of the first edge: every cycle of the class has one. */
  readonly first: number
  /** Kinds of the edges after the first. */
  readonly mask: number
  /** Kinds among which its components are looked for. */
  readonly within: number
  /** Whether an rw edge may directly follow another. The last edge of the cycle counts as preceding the first. */
  readonly rwAdjacent: boolean
  /** The closing edge must be rw, so that two rw edges meet at the first node. */
  readonly lastRw: boolean
  /** More than one rw edge. */
  readonly rwTwice: boolean
}

const base = { rwAdjacent: true, lastRw: false, rwTwice: false }
const flow = ww | wr

/** Worst first (Adya 1999; G-nonadjacent after Cerone and Gotsman 2016). */
export const cycleShapes: readonly CycleShape[] = [
  { ...base, name: 'G0', first: ww, mask: ww, within: ww },
  { ...base, name: 'G1c', first: wr, mask: flow, within: flow },
  { ...base, name: 'G-single', first: rw, mask: flow, within: flow | rw, rwAdjacent: false },
  {
    ...base,
    name: 'G-nonadjacent',
    first: rw,
    mask: flow | rw,
    within: flow | rw,
    rwAdjacent: false,
    rwTwice: true,
  },
  { ...base, name: 'G2-item', first: rw, mask: flow | rw, within: flow | rw, lastRw: true },
]

/** A hop of a cycle, between transactions of the searched graph. */
export interface Hop {
  readonly source: number
  readonly target: number
  readonly kind: number
}

/** What a walk has done so far, as bits: reached here by rw; has had its second rw; has had an order edge. */
const cameByRw = 1
const hadRwTwice = 2
const hadOrder = 4
const flagsCount = 8

/** May the walk use this node, reached by an rw edge or otherwise? */
export type NodeFilter = (node: number, cameByRw: boolean) => boolean

export interface CycleSearch {
  /**
   * The shortest cycle found that starts with an edge of node `start`, of at most `hopsMax` hops. It may visit a node twice
   * with different flags, so the caller splits it into simple cycles.
   * `order` is the kind of order edge that the cycle must have, or 0.
   */
  from(
    start: number,
    shape: CycleShape,
    order: number,
    inside: NodeFilter,
    hopsMax: number,
  ): readonly Hop[] | undefined
}

/** The flags after the first edge, or -1 if the shape begins with another kind. */
function flagsFirst(kind: number, shape: CycleShape): number {
  if (kind !== shape.first) return -1
  return kind === rw ? cameByRw : 0
}

/** The flags after a later edge, or -1 if the shape does not allow it there. */
function flagsAfter(flags: number, kind: number, shape: CycleShape, order: number): number {
  if (kind === through) return flags
  if ((kind & (shape.mask | order)) === 0) return -1
  if (kind === rw) {
    if (!shape.rwAdjacent && (flags & cameByRw) !== 0) return -1
    // Every shape that allows rw here also begins with rw, so this is at least the second one.
    return flags | cameByRw | hadRwTwice
  }
  return (flags & ~cameByRw) | (kind === order ? hadOrder : 0)
}

/** Whether a walk that is back at its start has the shape. */
function closes(flags: number, shape: CycleShape, order: number): boolean {
  const endsWithRw = (flags & cameByRw) !== 0
  if (order !== 0 && (flags & hadOrder) === 0) return false
  if (shape.rwTwice && (flags & hadRwTwice) === 0) return false
  if (shape.lastRw && !endsWithRw) return false
  // The last edge is followed by the first, which is rw in the shapes that forbid two in a row.
  return shape.rwAdjacent || !endsWithRw
}

/** Scratch space is made once and shared by all searches over the graph. */
export function createCycleSearch(graph: Graph, budget: Budget): CycleSearch {
  const states = graph.nodes * flagsCount
  /** For each state, the number of the search that last visited it, so that the arrays need no clearing between searches. */
  const visitedIn = new Int32Array(states)
  const parent = new Int32Array(states)
  const parentKind = new Uint8Array(states)
  let round = 0

  /** Hops from transaction to transaction; those through hubs count as the edge that entered. */
  function pathTo(last: number, start: number): readonly Hop[] {
    const states: number[] = []
    for (let state = last; state >= 0; state = parent[state] ?? -1) states.push(state)
    const hops: Hop[] = []
    let source = start
    let kind = 0
    for (const state of states.toReversed()) {
      if (kind === 0) kind = parentKind[state] ?? 0
      const node = Math.floor(state / flagsCount)
      if (node >= graph.transactions) continue
      hops.push({ source, target: node, kind })
      source = node
      kind = 0
    }
    return hops
  }

  /** One breadth-first search; `level` holds the states at the distance being expanded. */
  function search(
    start: number,
    shape: CycleShape,
    order: number,
    inside: NodeFilter,
    hopsMax: number,
  ): number {
    let level: number[] = []
    let next: number[] = []
    let endState = -1

    function enter(state: number, from: number, kind: number): void {
      if (visitedIn[state] === round || endState >= 0) return
      visitedIn[state] = round
      parent[state] = from
      parentKind[state] = kind
      if (Math.floor(state / flagsCount) === start) endState = state
      // An edge out of a hub has length 0.
      else (kind === through ? level : next).push(state)
    }

    function expand(node: number, flags: number, from: number): void {
      for (let edge = graph.offsets[node] ?? 0; edge < (graph.offsets[node + 1] ?? 0); edge++) {
        budget.spend(1)
        const kind = graph.kinds[edge] ?? 0
        const target = graph.targets[edge] ?? 0
        const after = from < 0 ? flagsFirst(kind, shape) : flagsAfter(flags, kind, shape, order)
        if (after < 0 || !inside(target, (after & cameByRw) !== 0)) continue
        if (target === start && !closes(after, shape, order)) continue
        enter(target * flagsCount + after, from, kind)
      }
    }

    expand(start, 0, -1)
    for (let hops = 1; next.length > 0 && hops < hopsMax && endState < 0; hops++) {
      level = next
      next = []
      for (let index = 0; index < level.length && endState < 0; index++) {
        const state = level[index] ?? 0
        expand(Math.floor(state / flagsCount), state % flagsCount, state)
      }
    }
    return endState
  }

  return {
    from(start, shape, order, inside, hopsMax) {
      round += 1
      const endState = search(start, shape, order, inside, hopsMax)
      return endState < 0 ? undefined : pathTo(endState, start)
    },
  }
}

/** The class of a cycle by the kinds of its edges, and what orders it needs. */
export function classifyCycle(
  kinds: readonly number[],
): `${CycleClass}${'' | '-process' | '-realtime'}` {
  const name = classifyDependencies(kinds)
  if (kinds.includes(realtimeOrder)) return `${name}-realtime`
  if (kinds.includes(processOrder)) return `${name}-process`
  return name
}

function classifyDependencies(kinds: readonly number[]): CycleClass {
  const rwCount = kinds.filter((kind) => kind === rw).length
  if (rwCount === 0) return kinds.includes(wr) ? 'G1c' : 'G0'
  if (rwCount === 1) return 'G-single'
  const hasAdjacentRw = kinds.some(
    (kind, index) => kind === rw && kinds[(index + 1) % kinds.length] === rw,
  )
  return hasAdjacentRw ? 'G2-item' : 'G-nonadjacent'
}
