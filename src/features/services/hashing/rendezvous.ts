/**
 * Rendezvous hashing: each node draws a number for the key, and the highest wins. Exactly even, moves only what must move,
 * and needs no table; a pick scores every node, so it suits a few hundred at most. (D. Thaler, C. Ravishankar, "A
 * Name-Based Mapping Scheme for Rendezvous", 1996; weights by C. Schindelhauer, G. Schomaker, 2005.)
 */
import { type Hash64, textHash } from './half-sip-hash.ts'
import {
  type HashNodes,
  type HashPlacement,
  parseNodes,
  requireCount,
  requireKey,
  sortedByName,
} from './hash-nodes.ts'

/**
 * Rendezvous hashing: maps keys evenly to nodes, and moves the fewest keys when nodes change. Each pick scores every
 * node.
 */
export function rendezvous(options: HashNodes): HashPlacement {
  const nodes = sortedByName(parseNodes('rendezvous()', options))
  const hash = textHash(options.seed)
  const drawn = nodes.map(({ name, weight }) => ({ name, weight, own: hash(name) }))
  const isEven = nodes.every(({ weight }) => weight === nodes[0]?.weight)

  /** The lowest cost wins. With weights, it is an exponential variate with rate `weight`. */
  function costOf(key: Hash64, { own, weight }: (typeof drawn)[number]): number {
    const draw = mixHashes(key, own)
    return isEven ? -draw : -Math.log((draw + 0.5) / 2 ** 32) / weight
  }

  return {
    pick(key) {
      requireKey(key)
      const hashed = hash(key)
      let best = { name: '', cost: Number.POSITIVE_INFINITY }
      for (const node of drawn) {
        const cost = costOf(hashed, node)
        if (cost < best.cost) best = { name: node.name, cost }
      }
      return best.name
    },
    pickAll(key, count) {
      requireKey(key)
      const hashed = hash(key)
      const costs = drawn.map((node) => ({ name: node.name, cost: costOf(hashed, node) }))
      // Sorting keeps those of equal cost in the order of their names.
      costs.sort((a, b) => a.cost - b.cost)
      return costs.slice(0, requireCount(count, nodes)).map(({ name }) => name)
    },
  }
}

/** MurmurHash3's finalizer over both halves: 0 to 2^32 − 1. */
function mixHashes(key: Hash64, node: Hash64): number {
  return finalize(finalize(key.high ^ node.high) ^ key.low ^ node.low) >>> 0
}

function finalize(word: number): number {
  let value = Math.imul(word ^ (word >>> 16), 0x85ebca6b)
  value = Math.imul(value ^ (value >>> 13), 0xc2b2ae35)
  return value ^ (value >>> 16)
}
