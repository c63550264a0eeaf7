/**
 * Maglev hashing: a table of 65,537 places that the nodes fill in turns, each in its own order. The most even of all and
 * the fastest to ask; a node that comes or goes also moves a few keys among the others. (D. Eisenbud et al., "Maglev: A
 * Fast and Reliable Software Network Load Balancer", 2016, section 3.4.)
 */
import { type TextHash, textHash } from './half-sip-hash.ts'
import {
  distinct,
  type HashNodes,
  type HashPlacement,
  parseNodes,
  requireCount,
  requireKey,
  sortedByName,
  type WeightedNode,
} from './hash-nodes.ts'

/** A prime, so that every skip reaches every place. */
const tableSize = 65_537

/**
 * Maglev hashing: maps keys evenly to nodes with one table lookup. A change of nodes also moves a few keys between the
 * remaining ones.
 */
export function maglev(options: HashNodes): HashPlacement {
  const nodes = sortedByName(parseNodes('maglev()', options))
  const hash = textHash(options.seed)
  const table = maglevTable(
    nodes.map((node) => toPermutation(node, hash)),
    tableSize,
  )
  const nameAt = (index: number | undefined): string => nodes[index ?? 0]?.name ?? ''

  function* candidates(key: string): Generator<number> {
    const start = hash(key).high % tableSize
    for (let step = 0; step < tableSize; step++) yield table[(start + step) % tableSize] ?? 0
  }

  return {
    pick(key) {
      requireKey(key)
      return nameAt(table[hash(key).high % tableSize])
    },
    pickAll(key, count) {
      requireKey(key)
      return distinct(candidates(key), requireCount(count, nodes)).map(nameAt)
    },
  }
}

/** The order in which a node wants places: `offset`, and then always `skip` further. */
export interface Permutation {
  readonly offset: number
  /** 1 to the number of places − 1. */
  readonly skip: number
  readonly weight: number
}

function toPermutation({ name, weight }: WeightedNode, hash: TextHash): Permutation {
  const { high, low } = hash(name)
  return { offset: high % tableSize, skip: (low % (tableSize - 1)) + 1, weight }
}

/** @returns the index of the node in each slot. A node with less weight skips some rounds. */
export function maglevTable(orders: readonly Permutation[], places: number): Int32Array {
  const table = new Int32Array(places).fill(-1)
  const next = orders.map(({ offset }) => offset)
  const credit = orders.map(() => 0)
  const heaviest = Math.max(...orders.map(({ weight }) => weight))
  for (let filled = 0; ;) {
    for (const [index, { skip, weight }] of orders.entries()) {
      credit[index] = (credit[index] ?? 0) + weight / heaviest
      if ((credit[index] ?? 0) < 1) continue
      credit[index] = (credit[index] ?? 0) - 1
      let place = next[index] ?? 0
      while (table[place] !== -1) place = (place + skip) % places
      table[place] = index
      next[index] = (place + skip) % places
      filled += 1
      if (filled === places) return table
    }
  }
}
