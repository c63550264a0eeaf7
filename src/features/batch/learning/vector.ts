/**
 * Vectors of numbers.
 */

export type Vector = readonly number[]

/** An element that is known to be there. */
export const at = <Element>(list: readonly Element[], index: number): Element =>
  list[index] as Element

export function dot(one: Vector, other: Vector): number {
  let sum = 0
  for (let index = 0; index < one.length; index++) sum += at(one, index) * at(other, index)
  return sum
}
