/**
 * k-means clustering by Lloyd's algorithm. The first round draws a sample, from which k-means++ chooses the initial centroids.
 * Randomness comes from hashes, so the same rows give the same clusters. As with any k-means, the result is a local optimum.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireInteger, requireObject } from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import { indexOfLeast, type Learner, type Step } from './learner.ts'
import { featuresMax, groupsMax, hashToFraction, type Statistics, termsMax } from './statistics.ts'
import { at, type Vector } from './vector.ts'

export interface Clusters {
  /** A prediction is an index into these. */
  readonly centroids: readonly Vector[]
  /** Rows in each cluster. */
  readonly sizes: readonly number[]
}

type Centroids = readonly Vector[]

const seedings = 10
/** It has converged when no centroid moves by more than this share of the typical distance from a row to its centroid. */
const tolerance = 1e-3

const kMeansNames = optionNames<{ clusters: number }>({ clusters: true }, { k: 'clusters' })

/**
 * k-means clustering. Distances are Euclidean, so give the features comparable scales.
 * @param options `clusters` is 1 to 100. Clusters times features is at most 12_000.
 */
export function kMeans(options: { readonly clusters: number }): Learner<number, Clusters> {
  requireObject('options of kMeans()', options, ['clusters'])
  const { clusters } = options
  requireInteger('clusters of kMeans()', clusters, 1, groupsMax)
  requireKnownOptions('kMeans()', options, kMeansNames)
  const learner = {
    learner: 'kMeans',
    clusters,
    add,
    step,
    predict,
    featuresMax: Math.min(featuresMax, Math.floor(termsMax / clusters)),
  }
  return learner
}

function add(into: Statistics, centroids: Centroids | undefined, features: Vector): void {
  if (centroids === undefined) into.addToSample(features)
  else {
    const cluster = nearest(centroids, features)
    into.add(cluster, [...features, squaredDistance(at(centroids, cluster), features)])
  }
}

function step(
  this: { readonly clusters: number },
  totals: Statistics,
  before: Centroids | undefined,
): Step<Clusters, Centroids> {
  if (before === undefined) return { state: initialCentroids(totals.sample(), this.clusters) }
  const sizes = before.map((_, cluster) => totals.count(cluster))
  let hasMoved = false
  const centroids = before.map((old, cluster) => {
    if (sizes[cluster] === 0) return old
    const means = totals.means(cluster)
    const centroid = means.slice(0, -1)
    hasMoved ||= squaredDistance(old, centroid) > tolerance ** 2 * at(means, old.length)
    return centroid
  })
  return { parameters: { centroids, sizes }, ...(hasMoved ? { state: centroids } : {}) }
}

function predict({ centroids }: Clusters, features: Vector): number {
  return nearest(centroids, features)
}

function nearest(centroids: Centroids, point: Vector): number {
  return indexOfLeast(centroids, (centroid) => squaredDistance(centroid, point))
}

function squaredDistance(one: Vector, other: Vector): number {
  let sum = 0
  for (let index = 0; index < one.length; index++) {
    const difference = (one[index] as number) - (other[index] as number)
    sum += difference * difference
  }
  return sum
}

function initialCentroids(sample: readonly Vector[], clusters: number): Centroids {
  if (sample.length < clusters) {
    throw new InvalidArgumentError(
      `the input has ${sample.length} different points; expected at least ${clusters}, one for each cluster`,
    )
  }
  const candidates = Array.from({ length: seedings }, (_, seed) =>
    seedCentroids(sample, clusters, seed),
  )
  const best = indexOfLeast(candidates, ({ cost }) => cost)
  return at(candidates, best).centroids
}

/** k-means++: each centroid is drawn with a chance in proportion to its squared distance from those before it. */
function seedCentroids(sample: readonly Vector[], clusters: number, seed: number) {
  const centroids: Vector[] = []
  let weights = sample.map(() => 1)
  let cost = sample.length
  while (centroids.length < clusters) {
    let rest = hashToFraction([seed, centroids.length]) * cost
    let drawn = 0
    for (; drawn < sample.length - 1 && rest >= at(weights, drawn); drawn++)
      rest -= at(weights, drawn)
    const distances = sample.map((point) => squaredDistance(point, at(sample, drawn)))
    weights =
      centroids.length === 0
        ? distances
        : weights.map((weight, index) => Math.min(weight, at(distances, index)))
    cost = weights.reduce((sum, weight) => sum + weight)
    centroids.push(at(sample, drawn))
  }
  return { centroids, cost }
}
