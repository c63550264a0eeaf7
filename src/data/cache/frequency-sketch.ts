/**
 * A count-min sketch with ageing: about how often each key was seen lately, in memory that does not grow with the keys.
 */
export interface FrequencySketch {
  add(key: string): void
  /** Returns 0 to 15. Keys that share counters can make it too large, but never too small. */
  estimate(key: string): number
}

const countMax = 15
/** Odd, so that each spreads the hashes in another way. */
const multipliers = [0x9e3779b1 | 0, 0x85ebca6b | 0, 0xc2b2ae35 | 0]

export function createFrequencySketch(entries: number): FrequencySketch {
  const bits = Math.ceil(Math.log2(16 * entries))
  const counters = new Uint8Array(2 ** bits)
  const indexOf = (hash: number, multiplier: number): number =>
    Math.imul(hash, multiplier) >>> (32 - bits)
  let additions = 0

  function halve(): void {
    additions = 0
    for (let index = 0; index < counters.length; index += 1)
      counters[index] = (counters[index] ?? 0) >> 1
  }

  return {
    add(key) {
      const hash = hashKey(key)
      for (const multiplier of multipliers) {
        const index = indexOf(hash, multiplier)
        counters[index] = Math.min(countMax, (counters[index] ?? 0) + 1)
      }
      additions += 1
      if (additions >= 10 * entries) halve()
    },
    estimate(key) {
      const hash = hashKey(key)
      return Math.min(...multipliers.map((multiplier) => counters[indexOf(hash, multiplier)] ?? 0))
    },
  }
}

/** 32 bits for tables in memory, where a collision costs a miss and nothing else. */
export function hashKey(key: string): number {
  let hash = 0
  for (let index = 0; index < key.length; index += 1)
    hash = Math.imul(hash ^ key.charCodeAt(index), 0x5bd1e995)
  return hash ^ (hash >>> 15)
}
