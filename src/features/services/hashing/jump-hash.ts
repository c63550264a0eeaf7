/**
 * Jump consistent hash: no table, exactly even, moves only what must move. But nodes are known by their place in the list:
 * add and remove at its end only. For shards with numbers, not for servers that come and go. (J. Lamping, E. Veach, "A
 * Fast, Minimal Memory, Consistent Hash Algorithm", 2014.)
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { type Hash64, textHash } from './half-sip-hash.ts'
import {
  distinct,
  type HashNodes,
  type HashPlacement,
  parseNodes,
  requireCount,
  requireKey,
} from './hash-nodes.ts'

/**
 * Jump consistent hashing: maps keys evenly to numbered shards. Add and remove nodes only at the end of the list.
 * Weights must be integers.
 */
export function jumpHash(options: HashNodes): HashPlacement {
  const nodes = parseNodes('jumpHash()', options)
  const hash = textHash(options.seed)
  const uneven = nodes.find(({ weight }) => !Number.isInteger(weight))
  if (uneven !== undefined) {
    throw new InvalidArgumentError(
      `weight of "${uneven.name}" in jumpHash() is ${uneven.weight}; expected a whole number`,
    )
  }
  const buckets = nodes.flatMap(({ name, weight }) => Array.from({ length: weight }, () => name))
  const at = (key: string): string => buckets[jumpBucket(hash(key), buckets.length)] ?? ''

  /** Further nodes come from derived keys. The plain list supplies any that those miss. */
  function* candidates(key: string): Generator<string> {
    yield at(key)
    for (let next = 1; next <= 4 * nodes.length; next++) yield at(`${key}#${next}`)
    for (const { name } of nodes) yield name
  }

  return {
    pick(key) {
      requireKey(key)
      return at(key)
    },
    pickAll(key, count) {
      requireKey(key)
      return distinct(candidates(key), requireCount(count, nodes))
    },
  }
}

/** 2862933555777941757, the multiplier of the paper's generator. */
const multiplier: Hash64 = { high: 0x27bb2ee6, low: 0x87b0b0fd }

/** @returns 0 to `count` − 1. */
export function jumpBucket({ high, low }: Hash64, count: number): number {
  let bucket = -1
  for (let next = 0; next < count;) {
    bucket = next
    // The key times the multiplier, plus 1, modulo 2^64.
    const crossed = Math.imul(low, multiplier.high) + Math.imul(high, multiplier.low)
    high = (multiplyHigh(low, multiplier.low) + crossed) >>> 0
    low = (Math.imul(low, multiplier.low) + 1) >>> 0
    if (low === 0) high = (high + 1) >>> 0
    next = Math.floor((bucket + 1) * (2 ** 31 / ((high >>> 1) + 1)))
  }
  return bucket
}

/** The upper 32 bits of a product of two 32-bit numbers. */
function multiplyHigh(one: number, other: number): number {
  const oneLow = one & 0xffff
  const oneHigh = one >>> 16
  const otherLow = other & 0xffff
  const otherHigh = other >>> 16
  const middle = oneHigh * otherLow + Math.floor((oneLow * otherLow) / 65_536)
  const inner = oneLow * otherHigh + (middle % 65_536)
  return oneHigh * otherHigh + Math.floor(middle / 65_536) + Math.floor(inner / 65_536)
}
