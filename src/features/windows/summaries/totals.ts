/**
 * Count, sum, average, minimum and maximum. A sum is kept without rounding, as a floating-point expansion (Shewchuk,
 * "Adaptive Precision Floating-Point Arithmetic", 1997), and is rounded once. So the order of the events does not change
 * its last digit.
 */
import { createSummary, numberInput, type Summary } from './summary.ts'

/** Numbers whose bits do not overlap, the smallest first. A sum of integers below 2^53 has one. */
type Expansion = number[]

function grow(parts: Expansion, value: number): Expansion {
  let carry = value
  let length = 0
  for (const part of parts) {
    const total = carry + part
    const taken = total - carry
    const error = carry - (total - taken) + (part - taken)
    if (error !== 0) parts[length++] = error
    carry = total
  }
  parts[length++] = carry
  if (parts.length > length) parts.length = length
  return parts
}

function round(parts: Expansion): number {
  let total = 0
  for (let index = parts.length - 1; index >= 0; index--) {
    const part = parts[index] as number
    const error = part - (total + part - total)
    total += part
    if (error === 0) continue
    // The remaining parts break a tie between two floating-point numbers.
    const isTie = total + 2 * error - total === 2 * error
    return isTie && Math.sign(parts[index - 1] ?? 0) === Math.sign(error)
      ? total + 2 * error
      : total
  }
  return total
}

/** Counts the events of a window. */
export function count(): Summary<unknown, number> {
  const plus = (one: number, other: number): number => one + other
  return createSummary({
    name: 'count',
    input: () => 1,
    empty: () => 0,
    add: plus,
    merge: plus,
    result: (state) => state,
  })
}

/** Adds the values of a window. The sum is rounded once, so it does not depend on the order of the events. */
export function sum(): Summary<number, number> {
  return createSummary<number, Expansion, number>({
    name: 'sum',
    input: numberInput,
    empty: () => [0],
    add: grow,
    merge: (state, other) => other.reduce(grow, state),
    result: round,
  })
}

/** The arithmetic mean of the values of a window. */
export function average(): Summary<number, number> {
  return createSummary<number, [count: number, sum: Expansion], number>({
    name: 'average',
    input: numberInput,
    empty: () => [0, [0]],
    add: (state, value) => [state[0] + 1, grow(state[1], value)],
    merge: (state, other) => [state[0] + other[0], other[1].reduce(grow, state[1])],
    result: (state) => round(state[1]) / state[0],
  })
}

function extreme(name: 'min' | 'max', none: number): Summary<number, number> {
  const pick = (one: number, other: number): number => Math[name](one, other)
  return createSummary<number, number, number>({
    name,
    input: numberInput,
    empty: () => none,
    add: pick,
    merge: pick,
    result: (state) => state,
  })
}

/** The smallest value of a window. */
export function min(): Summary<number, number> {
  return extreme('min', Infinity)
}

/** The largest value of a window. */
export function max(): Summary<number, number> {
  return extreme('max', -Infinity)
}
