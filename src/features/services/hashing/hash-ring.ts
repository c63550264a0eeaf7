/**
 * Consistent hashing on a ring: a node owns what lies before each of its points, so that one that comes or goes moves only
 * its own share. (D. Karger et al., "Consistent Hashing and Random Trees", 1997.) With `loadMax` no node gets much more
 * than its share. (V. Mirrokni et al., "Consistent Hashing with Bounded Loads", 2016.)
 */

import { requireNumber } from '../../../core/options/arguments.ts'
import { optionNames } from '../../../core/options/option-names.ts'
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

export interface HashRingOptions extends HashNodes {
  /**
   * No node gets more than this multiple of its share of the key space. A lower value is more even, and moves more keys
   * when a node joins or leaves. 1.05 to 10.
   * @defaultValue no bound
   */
  readonly loadMax?: number
}

const names = optionNames<HashRingOptions>({ nodes: true, seed: true, loadMax: true })

/**
 * Consistent hashing on a ring: maps keys to nodes, and moves few keys when a node joins or leaves.
 *
 * @example
 * const ring = hashRing({ nodes: ['cache-1', 'cache-2', 'cache-3'], loadMax: 1.25 })
 * console.log(ring.pick('user-7'))
 */
export function hashRing(options: HashRingOptions): HashPlacement {
  const nodes = sortedByName(parseNodes('hashRing()', options, names))
  const { loadMax, seed } = options
  if (loadMax !== undefined) requireNumber('loadMax of hashRing()', loadMax, 1.05, 10)
  const hash = textHash(seed)
  const ring = buildRing(nodes, hash)
  const owners = loadMax === undefined ? undefined : boundedOwners(ring, nodes, loadMax)

  function* candidates(key: string): Generator<number> {
    const { high } = hash(key)
    if (owners !== undefined) yield owners[high >>> (32 - slotBits)] ?? 0
    yield* ring.from(high)
  }
  const nameAt = (index: number | undefined): string => nodes[index ?? 0]?.name ?? ''

  return {
    pick(key) {
      requireKey(key)
      const { high } = hash(key)
      return nameAt(owners === undefined ? ring.at(high) : owners[high >>> (32 - slotBits)])
    },
    pickAll(key, count) {
      requireKey(key)
      return distinct(candidates(key), requireCount(count, nodes)).map(nameAt)
    },
  }
}

export interface Ring {
  /** The index of the node that owns the position, from 0 to 2^32 − 1. */
  at(position: number): number
  /** The owner of each point from this position on, once around the ring. Nodes repeat. */
  from(position: number): Iterable<number>
}

/** The virtual nodes for a weight of 1. More give more even shares, but take longer to build. */
const pointsPerNode = 160
/** A point is its position, then the index of its node, in one number: typed arrays sort those fast. */
const indexSpan = 65_536

/** @param nodes fewer than 65_536. */
export function buildRing(nodes: readonly WeightedNode[], hash: TextHash): Ring {
  const points = Float64Array.from(nodes.flatMap((node, index) => pointsOf(node, index, hash)))
  points.sort()

  const owners = new Uint16Array(points.map((point) => point % indexSpan))
  // The first point of each arc, with about one point to an arc: a binary search would guess wrong at every other step.
  const shift = Math.clz32(points.length | 1)
  const firstOfArc = new Uint32Array(2 ** (32 - shift))
  const arcLength = 2 ** shift
  for (let arc = 1; arc < firstOfArc.length; arc++) {
    firstOfArc[arc] = nextPlace(firstOfArc[arc - 1] ?? 0, arc * arcLength)
  }

  function nextPlace(from: number, position: number): number {
    let place = from
    while (place < points.length && (points[place] ?? 0) < position * indexSpan) place++
    return place
  }

  function placeOf(position: number): number {
    const place = nextPlace(firstOfArc[position >>> shift] ?? 0, position)
    return place === points.length ? 0 : place
  }
  const ownerOf = (place: number): number => owners[place] ?? 0

  return {
    at: (position) => ownerOf(placeOf(position)),
    *from(position) {
      const start = placeOf(position)
      for (let step = 0; step < points.length; step++) yield ownerOf((start + step) % points.length)
    },
  }
}

/** They depend on the node's own name and weight, on nothing else. Each hash gives two. */
function pointsOf({ name, weight }: WeightedNode, index: number, hash: TextHash): number[] {
  const count = Math.max(1, Math.round((weight * pointsPerNode) / 2))
  return Array.from({ length: count }, (_, number) => {
    const { high, low } = hash(`${name}#${number}`)
    return [high * indexSpan + index, low * indexSpan + index]
  }).flat()
}

const slotBits = 14

/**
 * Keys are put together in 16,384 slots. One after the other they go to the next node on the ring that has room.
 * @returns the owner of each slot.
 */
function boundedOwners(ring: Ring, nodes: readonly WeightedNode[], loadMax: number): Uint16Array {
  const slots = 2 ** slotBits
  const total = nodes.reduce((sum, { weight }) => sum + weight, 0)
  const capacity = nodes.map(({ weight }) => Math.ceil((loadMax * slots * weight) / total))
  const owners = new Uint16Array(slots)
  for (let order = 0; order < slots; order++) {
    const slot = reverseBits(order)
    for (const index of ring.from(slot * 2 ** (32 - slotBits))) {
      const left = capacity[index] ?? 0
      if (left <= 0) continue
      capacity[index] = left - 1
      owners[slot] = index
      break
    }
  }
  return owners
}

/** Bit reversal spreads consecutive assignments around the ring, so that no node fills up from one side. */
function reverseBits(order: number): number {
  let slot = 0
  for (let bit = 0; bit < slotBits; bit++) slot |= ((order >>> bit) & 1) << (slotBits - 1 - bit)
  return slot
}
