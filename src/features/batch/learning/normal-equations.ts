/**
 * The normal equations of weighted least squares: the terms that one row adds to them, and their solution by Cholesky
 * decomposition.
 */
import { at, dot, type Vector } from './vector.ts'

export interface Equations {
  /** The lower triangle of a symmetric matrix, by rows. */
  readonly matrix: readonly Vector[]
  readonly right: Vector
}

/** A column is left out if the columns before it explain all but this share of it. */
const pivotShareMin = 1e-12

/** Growing a new list for each row would cost as much as the arithmetic. */
let terms: number[] = []

/** Returns the right-hand side, followed by the rows of the matrix. The next call overwrites the result. */
export function toTerms(row: Vector, residual: number, weight: number): Vector {
  const length = (row.length * (row.length + 3)) / 2
  if (terms.length !== length) terms = Array.from({ length }, () => 0)
  let next = 0
  for (const value of row) terms[next++] = value * residual
  for (let first = 0; first < row.length; first++) {
    const weighted = weight * (row[first] as number)
    for (let second = 0; second <= first; second++)
      terms[next++] = weighted * (row[second] as number)
  }
  return terms
}

export function toEquations(totals: Vector, size: number): Equations {
  const rest = [...totals]
  const right = rest.splice(0, size)
  return { right, matrix: right.map((_, index) => rest.splice(0, index + 1)) }
}

/** A constant or duplicated feature gets the coefficient 0. */
export function solve({ matrix, right }: Equations): Vector {
  const factor: Vector[] = []
  const divideByPivot = (value: number, index: number): number => {
    const pivot = at(at(factor, index), index)
    return pivot === 0 ? 0 : value / pivot
  }
  function forwardSubstitute(values: Vector): number[] {
    const result: number[] = []
    for (const [index, row] of factor.entries())
      result.push(divideByPivot(at(values, index) - dot(result, row), index))
    return result
  }
  for (const [index, row] of matrix.entries()) {
    const lower = forwardSubstitute(row)
    const rest = at(row, index) - dot(lower, lower)
    factor.push([...lower, rest > pivotShareMin * at(row, index) ? Math.sqrt(rest) : 0])
  }
  const unknowns = forwardSubstitute(right)
  for (let index = unknowns.length - 1; index >= 0; index--) {
    const column = factor.slice(index + 1).map((row) => at(row, index))
    unknowns[index] = divideByPivot(
      at(unknowns, index) - dot(column, unknowns.slice(index + 1)),
      index,
    )
  }
  return unknowns
}
