/**
 * Version vectors of a fixed group: for each member, the time up to which its writes are included. They are plain lists,
 * because every message carries several.
 */
export type Vector = readonly number[]

export const zeroVector = (length: number): Vector => new Array<number>(length).fill(0)

export function covers(vector: Vector, other: Vector): boolean {
  for (let member = 0; member < other.length; member += 1) {
    if ((vector[member] ?? 0) < (other[member] ?? 0)) return false
  }
  return true
}

/** @returns `vector` itself if it covers `other`. */
export function join(vector: Vector, other: Vector): Vector {
  return covers(vector, other)
    ? vector
    : vector.map((time, member) => Math.max(time, other[member] ?? 0))
}

export function meet(vector: Vector, other: Vector): Vector {
  return vector.map((time, member) => Math.min(time, other[member] ?? 0))
}

/** Names one write. */
export interface Dot {
  readonly member: number
  /** A hybrid logical clock, in microseconds. */
  readonly time: number
}

export const includes = (vector: Vector, dot: Dot): boolean => (vector[dot.member] ?? 0) >= dot.time

export function withDot(vector: Vector, dot: Dot): Vector {
  if (includes(vector, dot)) return vector
  const raised = vector.slice()
  raised[dot.member] = dot.time
  return raised
}

export function isVector(value: unknown, length: number): value is Vector {
  return Array.isArray(value) && value.length === length && value.every(Number.isSafeInteger)
}
