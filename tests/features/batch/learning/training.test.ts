import { createRequire } from 'node:module'
import { kmeans } from 'ml-kmeans'
import { expect, it } from 'vitest'
import {
  jsonLines,
  kMeans,
  type Learner,
  linearRegression,
  logisticRegression,
  naiveBayes,
  training,
} from '../../../../src/api/compute.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import {
  createStatistics,
  hashToFraction,
} from '../../../../src/features/batch/learning/statistics.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { asLines, writeFile } from '../../../scenarios/map-reduce/fixture.sim.ts'

type Point = [number, number]

// These oracles have no types.
const oracle = createRequire(import.meta.url)
const noise = (...seed: number[]): number => 4 * hashToFraction(seed) - 2
const points = Array.from(
  { length: 150 },
  (_, index): Point => [2 * (index % 3) - 2 + noise(index, 0), (index % 3) - 1 + noise(index, 1)],
)
const near = (values: readonly number[], digits = 9) =>
  values.map((value) => expect.closeTo(value, digits))

/** Trains on one split, and on three of the rows in reverse. */
async function trained<Prediction, Parameters>(
  node: HoldfastNode,
  learner: Learner<Prediction, Parameters>,
  label?: (point: Point) => Prediction,
  features = (point: Point): number[] => point,
) {
  const jobs = training(node, 'model', { learner, features, ...(label && { label }) })
  await writeFile(node.runtime, '/forward', asLines(points))
  await writeFile(node.runtime, '/reverse', asLines(points.toReversed()))
  await node.start()
  const whole = await jobs.run(jsonLines('/forward'))
  const split = await jobs.run(jsonLines('/reverse', { splitBytes: 2_100 }))
  expect(split).toMatchObject({ parameters: whole.parameters, converged: true, records: 150 })
  return jobs.restore(JSON.parse(JSON.stringify(split)))
}

it(
  'ML-1, ML-5: k-means ends where ml-kmeans stays, and about as well as its best of five',
  withNode(async ({ node }) => {
    const { parameters, predict } = await trained(node, kMeans({ clusters: 3 }))
    const same = kmeans(points, 3, {
      initialization: parameters.centroids.map((centroid) => [...centroid]),
    })
    expect(parameters.centroids.flat()).toEqual(near(same.centroids.flat()))
    expect(points.map(predict)).toEqual(same.clusters)
    const costOf = (result: typeof same) =>
      result.computeInformation(points).reduce((sum, { error, size }) => sum + error * size, 0)
    const others = [1, 2, 3, 4, 5].map((seed) => costOf(kmeans(points, 3, { seed })))
    expect(costOf(same)).toBeLessThan(1.1 * Math.min(...others))
  }),
)

it(
  'ML-5: linear regression equals ml-regression, despite an offset, a constant and a repeated feature',
  withNode(async ({ node }) => {
    const label = ([x, y]: Point) => 3 * x - 2 * y + 7 + noise(x)
    const { parameters, predict } = await trained(node, linearRegression(), label, ([x, y]) => [
      x + 1e8,
      0.1,
      y,
      3 * y,
    ])
    const Regression = oracle('ml-regression-multivariate-linear')
    const expected = new Regression(
      points,
      points.map((point) => [label(point)]),
    )
    expect(parameters.weights).toEqual(
      near([expected.weights[0][0], 0, expected.weights[1][0], 0], 7),
    )
    expect(points.map(predict)).toEqual(near(expected.predict(points).flat(), 6))
  }),
)

it(
  'ML-5: logistic regression without a penalty equals ml-logistic-regression',
  withNode(async ({ node }) => {
    const label = ([x, y]: Point) => x - y + 0.5 + 2 * noise(x) > 0
    const { parameters } = await trained(
      node,
      logisticRegression({ penalty: 0 }),
      label,
      (point) => [...point, 0.1],
    )
    const { Matrix } = oracle('ml-matrix')
    const expected = new (oracle('ml-logistic-regression'))({ numSteps: 150, learningRate: 0.01 })
    expected.train(
      new Matrix(points.map((point) => [1, ...point, 0])),
      Matrix.columnVector(points.map(label).map(Number)),
    )
    expect([parameters.intercept, ...parameters.weights]).toEqual(
      near(expected.classifiers[0].weights.to1DArray(), 5),
    )
  }),
)

const customers = [200, 150, 900, 400, 100, 800, 300, 950].map(
  (cents, index): Point => [index + 1, cents],
)
const hasLeft = ([months]: Point) => months === 3 || months > 5

// From scikit-learn 1.9: make_pipeline(StandardScaler(), LogisticRegression(C=1 / penalty)).predict_proba
it.for([
  { penalty: undefined, expected: [0.470764958, 0.424918476, 0.963953738] },
  { penalty: 0.01, expected: [0.101525477, 0.275166443, 0.999999988] },
  { penalty: 25, expected: [0.494190264, 0.491335212, 0.590528305] },
])(
  'ML-5: with the penalty $penalty, the probabilities are those of scikit-learn',
  ({ penalty, expected }) =>
    withNode(async ({ node }) => {
      const learner = logisticRegression({ penalty })
      const jobs = training(node, 'model', {
        learner,
        features: (row: Point) => row,
        label: hasLeft,
      })
      await writeFile(node.runtime, '/customers', asLines(customers))
      await node.start()
      const saved = JSON.stringify(await jobs.run(jsonLines('/customers', { splitBytes: 30 })))
      const { probability } = jobs.restore(JSON.parse(saved))
      const unseen: Point[] = [
        [2, 700],
        [6, 200],
        [9, 1_000],
      ]
      expect(unseen.map(probability)).toEqual(near(expected, 7))
      expect([probability([-1e90, 0]), probability([1e90, 0])]).toEqual([0, 1])
      expect(() => probability([1] as never)).toThrow('expected 2')
    })(),
)

it('a training that is resumed under another penalty keeps the one that it began with', () => {
  function train(learnerOf: (round: number) => Learner<boolean>) {
    let state: unknown
    for (let round = 1; ; round++) {
      const [learner, totals] = [learnerOf(round), createStatistics()]
      for (const row of customers) learner.add(totals, state, row, hasLeft(row))
      const step = learner.step(totals, state)
      if (step.state === undefined) return step.parameters
      state = JSON.parse(JSON.stringify(step.state))
    }
  }
  const [before, after] = [logisticRegression({ penalty: 0 }), logisticRegression()]
  expect(train((round) => (round < 4 ? before : after))).toEqual(train(() => before))
  expect(train(() => after)).not.toEqual(train(() => before))
})

it(
  'refuses a bad penalty, another one under the same name, and probabilities of other learners',
  withNode(async ({ node }) => {
    for (const penalty of [-1, Number.NaN, 'l2'])
      expect(() => logisticRegression({ penalty: penalty as number })).toThrow('penalty of')
    const features = (row: Point) => row
    const define = (penalty?: number) =>
      training(node, 'churn', {
        learner: logisticRegression({ penalty }),
        features,
        label: hasLeft,
      })
    expect(define()).toBe(define(1))
    expect(() => define(2)).toThrow('defined already')
    const { probability } = await trained(node, linearRegression(), ([x]) => x)
    expect(() => probability([1, 2])).toThrow('linearRegression, which gives no probabilities')
  }),
)

it(
  'naive Bayes does not rule out a class for one value that it has not seen there',
  withNode(async ({ node }) => {
    // The second feature is 0 throughout the class "low".
    const features = ([x, y]: Point) =>
      Math.abs(x) > 50 ? [x, y] : x < 0 ? [x - 100, 0] : [x + 100, y]
    const learner = naiveBayes()
    const { predict } = await trained(node, learner, ([x]) => (x < 0 ? 'low' : 'high'), features)
    expect(predict([-101, 1])).toBe('low')
  }),
)

it(
  'ML-4: logistic regression converges where a line separates the classes',
  withNode(async ({ node }) => {
    const label = ([x, y]: Point) => x > y
    const jobs = training(node, 'model', {
      learner: logisticRegression({ penalty: 0 }),
      features: ([x, y]: Point) => [1e9 * x, y],
      label,
    })
    await writeFile(node.runtime, '/points', asLines(points))
    await node.start()
    const { predict, converged } = await jobs.run(jsonLines('/points'))
    expect([converged, points.map(predict)]).toEqual([true, points.map(label)])
  }),
)

it(
  'ML-5: naive Bayes has the means and variances of ml-naivebayes',
  withNode(async ({ node }) => {
    const classOf = ([x]: Point) => Number(x > 0.5)
    const names = ['__proto__', 'high']
    const { parameters, predict } = await trained(
      node,
      naiveBayes(),
      (point) => String(names[classOf(point)]),
      (point) => [...point, 0.1],
    )
    const expected = new (oracle('ml-naivebayes').GaussianNB)()
    expected.train(points, points.map(classOf))
    for (const [index, { share, means, variances }] of parameters.classes.entries()) {
      const [logShare, ...spreads] = expected.calculateProbabilities[index]
      // It keeps -2 times the variance, and divides by one row less.
      const scale = -0.5 * (1 - 1 / (share * points.length))
      expect([Math.log(share), ...means]).toEqual(near([logShare, ...expected.means[index], 0.1]))
      expect(variances.slice(0, 2)).toEqual(
        near(spreads.map(([, spread]: Point) => scale * spread)),
      )
    }
    expect(points.map(predict)).toEqual(
      expected.predict(points).map((index: number) => names[index]),
    )
  }),
)

it(
  'ML-4: features that are not numbers are named with their line, and skipped if asked',
  withNode(async ({ node }) => {
    const jobs = training(node, 'model', {
      learner: kMeans({ clusters: 2 }),
      features: (row: number[]) => row,
      roundsMax: 2,
    })
    await writeFile(node.runtime, '/bad', '[1,1]\n[3,3]\n[2,"7 kg"]\n[1e999,1]\n[90,90]')
    await writeFile(node.runtime, '/ragged', '[1,1]\n[3,3]\n[2]\n[4,4]')
    await writeFile(node.runtime, '/few', '[1,1]\n[1,1]')
    await node.start()
    await expect(jobs.run(jsonLines('/bad', { splitBytes: 12 }))).rejects.toMatchObject({
      code: 'invalid-argument',
      message: expect.stringContaining('/bad:3: features[1] is a string'),
    })
    const model = await jobs.run(jsonLines('/bad', { skipMax: 2 }))
    expect(model).toMatchObject({ records: 3, skipped: 2, rounds: 2, converged: false })
    expect(model.parameters.centroids[model.predict([0, 0])]).toEqual([2, 2])
    expect(() => model.predict([1])).toThrow('expected 2')
    await expect(jobs.run(jsonLines('/ragged', { splitBytes: 12 }))).rejects.toThrow(
      '/ragged:3: the record has 1 features',
    )
    await expect(jobs.run(jsonLines('/few'))).rejects.toThrow('expected at least 2')
  }),
)

it(
  'the largest models fit into encrypted records, and larger ones are refused by name',
  withNode(
    async ({ node }) => {
      // Negative and tiny, so that the numbers are as long in JSON as they can be.
      const wide = (length: number) => (row: number) =>
        Array.from({ length }, (_, column) => -1e-101 * hashToFraction([row, column]))
      const label = (labels: number) => (row: number) => `${row % labels}`.padEnd(200, '茶')
      await writeFile(node.runtime, '/rows', asLines([...Array(60).keys()]))
      await node.start()
      let jobs = 0
      const run = <Label>(learner: Learner<Label>, length: number, of?: (row: number) => Label) =>
        training(node, `model-${jobs++}`, {
          learner,
          features: wide(length),
          roundsMax: 2,
          ...(of && { label: of }),
        }).run(jsonLines('/rows'))
      expect(await run(kMeans({ clusters: 11 }), 1_024)).toMatchObject({ dimensions: 1_024 })
      expect(await run(naiveBayes(), 400, label(30))).toMatchObject({ dimensions: 400 })
      expect(await run(linearRegression(), 150, Math.sin)).toMatchObject({ dimensions: 150 })
      await expect(run(kMeans({ clusters: 12 }), 1_024)).rejects.toThrow('a list of 1 to 1000')
      await expect(run(naiveBayes(), 400, label(31))).rejects.toThrow('more than 30 different')
      await expect(run(linearRegression(), 151, Math.sin)).rejects.toThrow(
        '/rows:1: length of the features is 151; expected a list of 1 to 150',
      )
    },
    { secrets: ['s'.repeat(32)] },
  ),
)
