/**
 * Counters for engines without an atomic increment: read, add locally, then compare-and-set.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type { Addition } from '../../../core/ports/record-store.ts'

const int64Max = 2n ** 63n - 1n

/**
 * @param value the record's value, or `undefined` if there is no record.
 * @returns the new number, or `undefined` if it would leave the range.
 * @throws {InvalidArgumentError} the record does not hold a number.
 */
export function applyAddition(
  key: string,
  value: string | undefined,
  { by, min, max }: Addition,
): bigint | undefined {
  const sum = parseCounter(key, value ?? '0') + BigInt(by)
  if (sum > int64Max || sum < -int64Max) return undefined
  if (min !== undefined && sum < BigInt(min)) return undefined
  if (max !== undefined && sum > BigInt(max)) return undefined
  return sum
}

function parseCounter(key: string, value: string): bigint {
  if (/^(0|-?[1-9]\d{0,18})$/.test(value)) {
    const number = BigInt(value)
    if (number <= int64Max && number >= -int64Max) return number
  }
  throw new InvalidArgumentError(`the record ${shownValue(key)} does not hold a number`)
}

/** Runs the calls for each key one at a time, so that callers in one process do not conflict. */
export function serializeByKey(): <Value>(
  key: string,
  call: () => Promise<Value>,
) => Promise<Value> {
  const last = new Map<string, Promise<unknown>>()
  return (key, call) => {
    const next = (last.get(key) ?? Promise.resolve()).then(call)
    const settled = next.catch(() => {}) // the caller gets the error through `next`
    last.set(key, settled)
    void settled.then(() => last.get(key) === settled && last.delete(key))
    return next
  }
}
