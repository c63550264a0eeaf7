/**
 * The pairs of a map task, between two spills. This is the hot path of a job.
 *
 * Pairs are appended to a log and grouped only at the end, because a list for each key would miss the processor's cache at
 * every pair. With a combiner, the first keys also have a few slots each for numbers, which are combined whenever they are
 * full. Other values are not combined early: one that grows with each combination would be copied again and again.
 */
import { intern } from '../input/row-builder.ts'
import { callFold, detachString, type Pair, sizeOf, type UserFunctions } from './values.ts'

/** What a key and a pair take in the buffer, beside their content. */
const keyBytes = 160
const pairBytes = 40
const slotsPerKey = 32
const slottedKeysMax = 8_192

/** A class, because V8 reads its fields faster than the variables of a closure. */
export class PairBuffer {
  sizeBytes = 0
  private readonly functions: UserFunctions
  private readonly keyIds = new Map<string, number>()
  private readonly pairKeyIds: number[] = []
  private readonly pairValues: unknown[] = []
  private slots = new Float64Array(16 * slotsPerKey)
  /** By key, the slots in use. Once a value of the key is in the log, it is `~count`, so that the order is kept. */
  private readonly counts: number[] = []
  private list: number[] = []

  constructor(functions: UserFunctions) {
    this.functions = functions
  }

  add(pairs: readonly Pair[]): void {
    const { counts } = this
    for (let index = 0; index < pairs.length; index++) {
      const pair = pairs[index] as Pair
      const value = pair[1]
      const keyId = this.keyIds.get(pair[0]) ?? this.addKey(pair[0])
      const count = keyId < counts.length ? (counts[keyId] as number) : -1
      if (count < 0 || typeof value !== 'number') this.append(keyId, value)
      else {
        this.slots[keyId * slotsPerKey + count] = value
        counts[keyId] = count + 1
        if (count + 1 === slotsPerKey) this.combine(pair[0], keyId)
      }
    }
  }

  /** Ends the use of the buffer. @returns the values of each key, in the order of the input. */
  groupByKey(): { readonly keys: Iterable<string>; groupOf(key: string): unknown[] } {
    const { keyIds, pairValues, slots } = this
    const groups = this.counts.map((count, keyId): unknown[] => {
      const first = keyId * slotsPerKey
      return Array.from(slots.subarray(first, first + (count < 0 ? ~count : count)))
    })
    this.pairKeyIds.forEach((keyId, index) => {
      if (keyId === groups.length) groups.push([pairValues[index]])
      else groups[keyId]?.push(pairValues[index])
    })
    this.pairKeyIds.length = 0
    pairValues.length = 0
    return { keys: keyIds.keys(), groupOf: (key) => groups[keyIds.get(key) as number] as unknown[] }
  }

  private addKey(key: string): number {
    const keyId = this.keyIds.size
    this.keyIds.set(keyId < slottedKeysMax ? intern(key) : detachString(key), keyId)
    this.sizeBytes += keyBytes + key.length
    if (this.functions.combine === undefined || keyId >= slottedKeysMax) return keyId
    this.counts.push(0)
    if (keyId * slotsPerKey < this.slots.length) return keyId
    const slots = new Float64Array(2 * this.slots.length)
    slots.set(this.slots)
    this.slots = slots
    return keyId
  }

  private append(keyId: number, value: unknown): void {
    const count = keyId < this.counts.length ? (this.counts[keyId] as number) : -1
    if (count >= 0) this.counts[keyId] = ~count
    this.pairKeyIds.push(keyId)
    this.pairValues.push(value)
    this.sizeBytes += pairBytes + sizeOf(value)
  }

  private combine(key: string, keyId: number): void {
    const { list, slots } = this
    const first = keyId * slotsPerKey
    for (let at = 0; at < slotsPerKey; at++) list[at] = slots[first + at] as number
    const value = callFold(this.functions, 'combine', key, list)
    // The combiner may have changed the list, or returned it.
    if (typeof value !== 'number' || list.length !== slotsPerKey) this.list = []
    this.counts[keyId] = typeof value === 'number' ? 1 : 0
    if (typeof value === 'number') slots[first] = value
    else this.append(keyId, value)
  }
}
