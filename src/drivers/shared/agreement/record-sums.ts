/**
 * Additions to a record's number, for engines that cannot add by themselves: read, add here, write if nobody wrote since.
 */
import { InvalidArgumentError } from '../../../errors.ts'
import { shownValue } from '../../../ports/arguments.ts'
import type { Addition } from '../../../ports/record-store.ts'

const int64Max = 2n ** 63n - 1n

/**
 * @param value of the record; absent: there is none.
 * @returns the new number, or `undefined` if it would leave the range.
 * @throws {InvalidArgumentError} the record holds something else.
 */
export function sumOf(
  key: string,
  value: string | undefined,
  { by, min, max }: Addition,
): bigint | undefined {
  const sum = numberIn(key, value ?? '0') + BigInt(by)
  if (sum > int64Max || sum < -int64Max) return undefined
  if (min !== undefined && sum < BigInt(min)) return undefined
  if (max !== undefined && sum > BigInt(max)) return undefined
  return sum
}

function numberIn(key: string, value: string): bigint {
  if (/^(0|-?[1-9]\d{0,18})$/.test(value)) {
    const number = BigInt(value)
    if (number <= int64Max && number >= -int64Max) return number
  }
  throw new InvalidArgumentError(`the record ${shownValue(key)} does not hold a number`)
}

/** One after the other for each key: callers of one process do not make each other try again. */
export function turnsByKey(): <Value>(key: string, call: () => Promise<Value>) => Promise<Value> {
  const last = new Map<string, Promise<unknown>>()
  return (key, call) => {
    const next = (last.get(key) ?? Promise.resolve()).then(call)
    const settled = next.catch(() => {}) // its caller hears of it
    last.set(key, settled)
    void settled.then(() => last.get(key) === settled && last.delete(key))
    return next
  }
}
