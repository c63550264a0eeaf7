/**
 * Gaussian naive Bayes in two rounds: the means of each class, then the variances around them.
 */
import { indexOfLeast, type Learner } from './learner.ts'
import { featuresMax } from './statistics.ts'
import { at, type Vector } from './vector.ts'

export interface GaussianClass {
  readonly label: string
  /** The fraction of all rows that are in this class. */
  readonly share: number
  readonly means: Vector
  readonly variances: Vector
}

type Classes = { readonly classes: readonly GaussianClass[] }

/** A feature counts as constant in a class if it has at most this share of its variance over all classes there. */
const varianceShareMin = 1e-9

const gaussian: Learner<string, Classes, Readonly<Record<string, Vector>>> = {
  learner: 'naiveBayes',
  labelType: 'string',
  featuresMax,
  add(into, meansByLabel, features, label) {
    const means = meansByLabel?.[label]
    into.add(
      label,
      means ? features.map((value, index) => (value - at(means, index)) ** 2) : features,
    )
  },
  step(totals, meansByLabel) {
    const labels = totals.groups().map(String)
    if (meansByLabel === undefined)
      return { state: Object.fromEntries(labels.map((label) => [label, totals.means(label)])) }
    const rows = labels.reduce((sum, label) => sum + totals.count(label), 0)
    const classes = labels.map((label) => ({
      label,
      share: totals.count(label) / rows,
      means: meansByLabel[label] ?? [],
      variances: totals.means(label),
    }))
    return { parameters: { classes: smoothVariances(classes, rows) } }
  },
  predict({ classes }, features) {
    const likeliest = indexOfLeast(classes, ({ share, means, variances }) =>
      variances.reduce(
        (cost, variance, index) =>
          cost + Math.log(variance) + (at(features, index) - at(means, index)) ** 2 / variance,
        -2 * Math.log(share),
      ),
    )
    return at(classes, likeliest).label
  },
}

/**
 * A Gaussian naive Bayes classifier for up to 100 labels of up to 200 characters. Labels times features is at most
 * 12_000.
 */
export function naiveBayes(): Learner<string, Classes> {
  return gaussian
}

/**
 * A feature that is constant in a class gets the variance that one more row from any class would add. With less, a single
 * value that the class has not seen would outweigh all other features.
 */
function smoothVariances(classes: readonly GaussianClass[], rows: number): GaussianClass[] {
  const weightedMean = (of: (entry: GaussianClass) => number) =>
    classes.reduce((sum, entry) => sum + entry.share * of(entry), 0)
  const overall = at(classes, 0).means.map((_, index) => {
    const mean = weightedMean(({ means }) => at(means, index))
    const variance = weightedMean(
      ({ means, variances }) => at(variances, index) + (at(means, index) - mean) ** 2,
    )
    return { mean, variance }
  })
  return classes.map((entry) => ({
    ...entry,
    variances: entry.variances.map((own, index) => {
      const { mean, variance } = at(overall, index)
      if (isConstant(mean, variance)) return 1 + mean ** 2
      return own > varianceShareMin * variance ? own : variance / (entry.share * rows + 1)
    }),
  }))
}

/** The variance is no more than the rounding of the mean. */
const isConstant = (mean: number, variance: number): boolean => variance <= (1e-14 * mean) ** 2
