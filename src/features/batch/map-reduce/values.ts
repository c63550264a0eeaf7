/**
 * Checks of what the user's functions return. Values travel as JSON with bigints, and what that would change is refused.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownType, shownValue } from '../../../core/options/arguments.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { depthMax, nestingError } from '../../../core/values/nesting.ts'
import { reasonOf } from '../input/bad-record.ts'

export type Pair = readonly [key: string, value: unknown]
type Fold = (key: string, values: Iterable<unknown>) => unknown

export interface UserFunctions {
  readonly map: ((item: unknown) => unknown) | URL
  readonly combine?: Fold
  readonly reduce: Fold
}

/**
 * Estimates the memory that a value takes.
 * @throws {InvalidArgumentError} if it is not JSON.
 */
export function sizeOf(value: unknown, depth: number = 0): number {
  if (Number.isFinite(value) || typeof value === 'boolean' || value === null) return 8
  if (typeof value === 'string') return 24 + value.length
  if (depth === depthMax && typeof value === 'object') throw nestingError('a value')
  let sizeBytes = 32
  if (Array.isArray(value)) {
    for (const element of value) sizeBytes += sizeOf(element, depth + 1)
    return sizeBytes
  }
  if (typeof value === 'bigint') return sizeBytes
  if (typeof value !== 'object') throw notJson(shownType(value))
  const prototype = Object.getPrototypeOf(value)
  if (prototype !== null && Object.getPrototypeOf(prototype) !== null)
    throw notJson(`a ${prototype.constructor?.name}`)
  for (const name in value) {
    const field = value[name as keyof object]
    if (field !== undefined) sizeBytes += name.length + sizeOf(field, depth + 1)
  }
  return sizeBytes
}

const notJson = (shown: string) =>
  new InvalidArgumentError(
    `a value is ${shown}; expected plain JSON with finite numbers or bigints`,
  )

/** Checks all pairs of a record before any is kept, so a skipped record leaves nothing. */
export function validatePairs(mapped: unknown): readonly Pair[] {
  return Array.isArray(mapped) && hasOnlyNumbers(mapped) ? mapped : copyPairs(mapped)
}

/** The common case needs no copy, because the buffer takes the pairs before `map` runs again. */
function hasOnlyNumbers(pairs: readonly unknown[]): boolean {
  for (let index = 0; index < pairs.length; index++) {
    const pair = pairs[index]
    if (!Array.isArray(pair) || typeof pair[0] !== 'string' || !Number.isFinite(pair[1]))
      return false
  }
  return true
}

/** V8 keeps a substring of 13 characters or more as a view, so one cell would keep its whole block of text in memory. */
export const detachString = (text: string): string =>
  text.length < 13 ? text : ` ${text}`.slice(1)

function copyPairs(mapped: unknown): readonly Pair[] {
  if (!Array.isArray(mapped) && !(Symbol.iterator in Object(mapped))) {
    catchRejection(mapped, () => {}) // the record fails with the error below
    throw new InvalidArgumentError(
      `map returned ${shownValue(mapped)}; expected a list of [key, value], and no promise`,
    )
  }
  const pairs: Pair[] = []
  for (const pair of mapped as Iterable<Pair>) {
    if (!Array.isArray(pair))
      throw new InvalidArgumentError(`map gave ${shownValue(pair)}; expected [key, value]`)
    const [key, value] = pair as Pair
    if (typeof key !== 'string')
      throw new InvalidArgumentError(`map gave the key ${shownValue(key)}; expected a string`)
    sizeOf(value)
    pairs.push([key, deepCopy(value)])
  }
  return pairs
}

/** `map` may emit one object under several keys or reuse it, and `combine` may change what it gets. */
function deepCopy(value: unknown): unknown {
  if (typeof value === 'string') return detachString(value)
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(deepCopy)
  const copy: Record<string, unknown> = { ...value }
  for (const name in copy) if (typeof copy[name] !== 'number') copy[name] = deepCopy(copy[name])
  return copy
}

/** @throws {InvalidArgumentError} names the function and the key. */
export function callFold(
  functions: UserFunctions,
  name: 'combine' | 'reduce',
  key: string,
  values: Iterable<unknown>,
): unknown {
  try {
    const result = functions[name]?.(key, values)
    catchRejection(result, () => {}) // a promise fails the check below
    sizeOf(result)
    return result
  } catch (cause) {
    throw new InvalidArgumentError(
      `${name} failed for the key ${shownValue(key)}: ${reasonOf(cause)}`,
      { cause },
    )
  }
}
