/**
 * Linear regression by least squares, and logistic regression by Newton's method. The first round finds the means. Later rounds
 * centre the features on them, so a large offset, as of a timestamp, costs no precision. There is no learning rate to choose.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireNumber, requireOptions } from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import type { Learner, Step } from './learner.ts'
import type { Statistics } from './statistics.ts'
import { at, dot, type Vector } from './vector.ts'

/** `intercept + weights · features` is the prediction, or in logistic regression the log-odds of `true`. */
export interface Coefficients {
  readonly intercept: number
  readonly weights: Vector
}

export interface LogisticRegressionOptions {
  /**
   * The strength of the ridge (L2) penalty on the weights of standardized features: `1 / C` of scikit-learn after a
   * `StandardScaler`. A larger one makes the model less certain; with 0 it overfits small or separable data. Range: 0 to 1e9.
   * @defaultValue 1
   */
  readonly penalty?: number
}

interface NewtonState {
  readonly means: Vector
  /** The intercept and the weights for centred features, which this round tries. */
  readonly trial: Vector
  /** The point with the lowest loss so far, to go back towards if a step overshoots. */
  readonly best?: { readonly point: Vector; readonly loss: number }
  /** Fixed in the second round, so that a resumed training keeps its objective. */
  readonly penalties?: Vector
}

/** The terms of a row grow with the square of its features: these give 11,627. */
const featuresMax = 150
/** The least penalty, as a share of the first curvature. It keeps the weights finite where a plane separates the classes. */
const penaltyShareMin = 1e-8
/** It has converged when a step promises to lower the mean loss by less than this. */
const tolerance = 1e-12

function centre(features: Vector, means: Vector): Vector {
  const row = [1]
  for (let index = 0; index < means.length; index++)
    row.push(at(features, index) - at(means, index))
  return row
}

function toCoefficients([intercept = 0, ...weights]: Vector, means: Vector): Coefficients {
  return { intercept: intercept - dot(weights, means), weights }
}

const score = ({ intercept, weights }: Coefficients, features: Vector): number =>
  intercept + dot(weights, features)

const linear: Learner<number, Coefficients, Vector> = {
  learner: 'linearRegression',
  labelType: 'number',
  featuresMax,
  add(into, means, features, label) {
    into.add('terms', means ? toTerms(centre(features, means), label, 1) : features)
  },
  step(totals, means) {
    const terms = totals.means('terms')
    if (means === undefined) return { state: terms }
    return { parameters: toCoefficients(solve(toEquations(terms, means.length + 1)), means) }
  },
  predict: score,
}

const logisticNames = optionNames<LogisticRegressionOptions>(
  { penalty: true },
  { alpha: 'penalty', lambda: 'penalty', regParam: 'penalty' },
)

const logistic: Learner<boolean, Coefficients, NewtonState> & { readonly penalty: number } = {
  learner: 'logisticRegression',
  penalty: 1,
  labelType: 'boolean',
  featuresMax,
  add(into, state, features, label) {
    if (state === undefined) return into.add('terms', [Number(label), ...features])
    const row = centre(features, state.means)
    const sign = label ? 1 : -1
    const margin = sign * dot(row, state.trial)
    // The predicted probability of the wrong label. The row adds its gradient and its curvature, as in weighted least
    // squares.
    const miss = 1 / (1 + Math.exp(margin))
    into.add('terms', toTerms(row, sign * miss, miss * (1 - miss)))
    // The log loss, in a form that does not overflow for a large margin.
    into.add('loss', [Math.max(0, -margin) + Math.log1p(Math.exp(-Math.abs(margin)))])
  },
  step(totals, state) {
    if (state !== undefined) return newtonStep(totals, state, this.penalty)
    const [share = 0, ...means] = totals.means('terms')
    if (share === 0 || share === 1)
      throw new InvalidArgumentError(`every label is ${share === 1}; expected both true and false`)
    return { state: { means, trial: [Math.log(share / (1 - share)), ...means.map(() => 0)] } }
  },
  predict: (coefficients, features) => score(coefficients, features) > 0,
  probability: (coefficients, features) => 1 / (1 + Math.exp(-score(coefficients, features))),
}

/** Each penalty is proportional to the variance of its feature, so that units do not matter. The intercept has none. */
function computePenalties(matrix: readonly Vector[], penaltyPerRow: number): Vector {
  // All rows have this weight while the trial has only an intercept.
  const weight = at(at(matrix, 0), 0)
  const share = Math.max(penaltyShareMin, penaltyPerRow / weight)
  return matrix.map((row, index) =>
    index === 0 ? 0 : share * Math.max(0, at(row, index) - at(row, 0) ** 2 / weight),
  )
}

/**
 * Takes a Newton step from the trial point. If that point is worse than the best one, the next round tries halfway
 * back.
 */
function newtonStep(
  totals: Statistics,
  state: NewtonState,
  penalty: number,
): Step<Coefficients, NewtonState> {
  const { means, trial, best } = state
  const { matrix, right } = toEquations(totals.means('terms'), trial.length)
  const { penalties = computePenalties(matrix, penalty / totals.count('terms')) } = state
  const pulls = trial.map((value, index) => value * at(penalties, index))
  const loss = at(totals.means('loss'), 0) + dot(pulls, trial) / 2
  if (best !== undefined && loss > best.loss + tolerance) {
    const halfway = trial.map((value, index) => (value + at(best.point, index)) / 2)
    return { parameters: toCoefficients(best.point, means), state: { ...state, trial: halfway } }
  }
  const descent = right.map((value, index) => value - at(pulls, index))
  const change = solve({
    matrix: matrix.map((row, index) => row.with(index, at(row, index) + at(penalties, index))),
    right: descent,
  })
  const next = trial.map((value, index) => value + at(change, index))
  const parameters = toCoefficients(next, means)
  if (dot(descent, change) < tolerance) return { parameters }
  return { parameters, state: { means, penalties, trial: next, best: { point: trial, loss } } }
}

/** Linear regression by least squares. It takes two rounds. */
export function linearRegression(): Learner<number, Coefficients> {
  return linear
}

/** Binary logistic regression with a ridge penalty, by Newton's method. It takes about eight rounds, and its model has `probability`. */
export function logisticRegression(
  options?: LogisticRegressionOptions,
): Learner<boolean, Coefficients> {
  requireOptions('options of logisticRegression()', options)
  const { penalty = logistic.penalty } = options ?? {}
  requireNumber('penalty of logisticRegression()', penalty, 0, 1e9)
  requireKnownOptions('logisticRegression()', options, logisticNames)
  const learner = { ...logistic, penalty }
  return learner
}

// The normal equations of weighted least squares: the terms that one row adds to them, and their solution by Cholesky
// decomposition.

interface Equations {
  /** The lower triangle of a symmetric matrix, by rows. */
  readonly matrix: readonly Vector[]
  readonly right: Vector
}

/** A column is left out if the columns before it explain all but this share of it. */
const pivotShareMin = 1e-12

/** Growing a new list for each row would cost as much as the arithmetic. */
let terms: number[] = []

/** Returns the right-hand side, followed by the rows of the matrix. The next call overwrites the result. */
function toTerms(row: Vector, residual: number, weight: number): Vector {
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

function toEquations(totals: Vector, size: number): Equations {
  const rest = [...totals]
  const right = rest.splice(0, size)
  return { right, matrix: right.map((_, index) => rest.splice(0, index + 1)) }
}

/**
 * Factors the matrix into L·Lᵀ, and substitutes forward and back. A constant or duplicated feature gets the coefficient
 * 0.
 */
function solve({ matrix, right }: Equations): Vector {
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
