/**
 * Mergeable statistics: sums of vectors by group, and a sample of points. Neither depends on how the rows were split. Sums carry
 * their rounding errors along (Knuth's TwoSum), and the sample holds the distinct points with the least hashes (bottom-k).
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { halfSipHash } from '../../services/hashing/half-sip-hash.ts'
import { at, type Vector } from './vector.ts'

type Group = string | number

interface Sum {
  count: number
  readonly rounded: number[]
  readonly errors: number[]
}

/** What travels from a worker to the coordinator. */
export interface PartialStatistics {
  readonly sums: readonly (readonly [Group, Sum])[]
  /** Each point as its bytes in Base64, which is half as long as its digits. */
  readonly sample: readonly string[]
}

export interface Statistics {
  /** Adds the terms of one row to the sums of a group. */
  add(group: Group, terms: Vector): void
  /** Offers a point for the sample. */
  addToSample(point: Vector): void
  /** Adds the statistics of another task. */
  merge(partial: PartialStatistics): void
  /** Returns the statistics in the form that `merge` takes. */
  partial(): PartialStatistics
  /** The groups to which rows were added. */
  groups(): Group[]
  /** The number of rows in a group. */
  count(group: Group): number
  /** Empty if nothing was added. */
  means(group: Group): Vector
  /** Returns the sampled points in the order of their hashes. */
  sample(): readonly Vector[]
}

/** These limits keep the statistics of a task, and a model, within a record of 1 MB, also when it is encrypted. */
export const featuresMax = 1_024
export const groupsMax = 100
/** The limit for all groups together. Each group may have one extra term. */
export const termsMax = 12_000
const sampleMax = 256
const sampledNumbersMax = 61_440

const scratch = new DataView(new ArrayBuffer(8 * featuresMax))
const scratchBytes = new Uint8Array(scratch.buffer)
const hashKey = { high: 0, low: 0 }

/** A number from 0 to below 1 that looks random, and depends only on the point. */
export function hashToFraction(point: Vector): number {
  const { high, low } = halfSipHash(scratchBytes, writeScratch(point), hashKey)
  return (high * 2 ** 21 + (low >>> 11)) / 2 ** 53
}

/** @returns how many of the scratch bytes it fills. */
function writeScratch(point: Vector): number {
  // Adding 0 turns -0 into 0, as JSON does.
  for (let index = 0; index < point.length; index++)
    scratch.setFloat64(8 * index, at(point, index) + 0)
  return 8 * point.length
}

const encodePoint = (point: Vector): string =>
  scratchBytes.subarray(0, writeScratch(point)).toBase64()

function decodePoint(text: string): Vector {
  const bytes = Uint8Array.fromBase64(text)
  scratchBytes.set(bytes)
  return Array.from({ length: bytes.length / 8 }, (_, index) => scratch.getFloat64(8 * index))
}

export function createStatistics(): Statistics {
  const sums = new Map<Group, Sum>()
  const sampled: { readonly hash: number; readonly point: Vector }[] = []
  let termCount = 0

  function create(group: Group, length: number): Sum {
    termCount += length - 1
    if (sums.size === groupsMax || termCount > termsMax)
      throw new InvalidArgumentError(
        `there are more than ${sums.size} different labels; expected at most that number with ${length} features`,
      )
    const zeros = () => Array.from({ length }, () => 0)
    const sum = { count: 0, rounded: zeros(), errors: zeros() }
    sums.set(group, sum)
    return sum
  }

  function add(group: Group, terms: Vector, count = 1): void {
    const sum = sums.get(group) ?? create(group, terms.length)
    const { rounded, errors } = sum
    sum.count += count
    for (let index = 0; index < terms.length; index++) {
      const before = rounded[index] as number
      const term = terms[index] as number
      const after = before + term
      const taken = after - before
      rounded[index] = after
      errors[index] = (errors[index] as number) + (before - (after - taken) + (term - taken))
    }
  }

  function addToSample(point: Vector): void {
    const hash = hashToFraction(point)
    const size = Math.min(sampleMax, Math.floor(sampledNumbersMax / point.length))
    if (hash >= (sampled[size - 1]?.hash ?? 1)) return
    const index = sampled.findLastIndex((other) => other.hash <= hash)
    if (sampled[index]?.hash === hash) return
    sampled.splice(index + 1, 0, { hash, point: [...point] })
    sampled.splice(size)
  }

  const sample = () => sampled.map(({ point }) => point)
  return {
    add,
    addToSample,
    sample,
    merge(partial) {
      for (const [group, { count, rounded, errors }] of partial.sums) {
        add(group, rounded, count)
        add(group, errors, 0)
      }
      for (const point of partial.sample) addToSample(decodePoint(point))
    },
    partial: () => ({ sums: [...sums], sample: sample().map(encodePoint) }),
    groups: () => [...sums.keys()].sort(),
    count: (group) => sums.get(group)?.count ?? 0,
    means(group) {
      const sum = sums.get(group)
      return sum?.rounded.map((value, index) => (value + at(sum.errors, index)) / sum.count) ?? []
    },
  }
}
