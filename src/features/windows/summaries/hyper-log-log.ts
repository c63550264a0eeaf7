/**
 * HyperLogLog counts different values in 4 KiB. Each register keeps the longest run of leading zeros among its share of
 * the hashes. The estimate is Ertl's ("New cardinality estimation algorithms for HyperLogLog sketches", 2017), which needs
 * no table of corrections. Few values are kept as the list of their hashes.
 */
import { textHash } from '../../services/hashing/half-sip-hash.ts'
import { createSummary, jsonInput, type Summary } from './summary.ts'

/** A hash has 44 bits: 12 choose the register, and the zeros are counted in 32. */
type Sketch = number[] | Uint8Array

const registers = 4_096
const listedMax = 256
/** A register is stored as one letter, from `0` on. */
const zeroCode = 48

function add(sketch: Sketch, hash: number): Sketch {
  if (Array.isArray(sketch)) {
    if (!sketch.includes(hash)) sketch.push(hash)
    return sketch.length <= listedMax
      ? sketch
      : sketch.reduce<Sketch>(add, new Uint8Array(registers))
  }
  const index = Math.floor(hash / 2 ** 32)
  sketch[index] = Math.max(sketch[index] as number, Math.clz32(hash) + 1)
  return sketch
}

function merge(sketch: Sketch, other: Sketch): Sketch {
  if (Array.isArray(other)) return other.reduce<Sketch>(add, sketch)
  if (Array.isArray(sketch)) return merge(other.slice(), sketch)
  for (let index = 0; index < registers; index++)
    sketch[index] = Math.max(sketch[index] as number, other[index] as number)
  return sketch
}

function estimate(sketch: Sketch): number {
  if (Array.isArray(sketch)) return sketch.length
  let emptyShare = 0
  let weight = 0
  for (const rank of sketch) {
    if (rank === 0) emptyShare += 1 / registers
    else weight += 2 ** -rank
  }
  let sigma = emptyShare
  for (let term = 1; term <= 20; term++) sigma += emptyShare ** (2 ** term) * 2 ** (term - 1)
  return Math.round(registers ** 2 / (2 * Math.LN2 * (weight + registers * sigma)))
}

/** The number of different values: exact up to 256, then with a standard error of 1.6 %. */
export function distinct(): Summary<unknown, number> {
  const hash = textHash()
  return createSummary<number, Sketch, number>({
    name: 'distinct',
    input(value) {
      const { high, low } = hash(jsonInput(value, 262_144))
      return (high % registers) * 2 ** 32 + low
    },
    empty: () => [],
    add,
    merge,
    result: estimate,
    save: (sketch) =>
      Array.isArray(sketch)
        ? sketch
        : new TextDecoder().decode(sketch.map((rank) => rank + zeroCode)),
    load: (saved) =>
      typeof saved === 'string'
        ? new TextEncoder().encode(saved).map((code) => code - zeroCode)
        : (saved as number[]),
  })
}
