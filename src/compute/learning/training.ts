/**
 * Distributed training in synchronous rounds: all started processes add up statistics of their splits, and a learner makes a
 * model from the totals.
 *
 * Promised: each row counts once in each round, whichever processes die. The model is that of one machine, up to the rounding
 * of the last digits, however the rows are split or ordered.
 * Not promised: that the model is good. Test it on rows that it has not seen.
 */

import { InvalidArgumentError } from '../../errors.ts'
import { requireInteger, shownValue } from '../../ports/arguments.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { reportKeptOptions } from '../../ports/options/kept-options.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import type { InputCounts } from '../input/input-counts.ts'
import { requireSynchronous } from '../input/synchronous.ts'
import type { JobOptions, Jobs } from '../jobs/contract.ts'
import { jobDefinition } from '../jobs/definition.ts'
import { jobsPart } from '../jobs/jobs.ts'
import type { Learner } from './learner.ts'
import { checkedFeatures, type RoundWork, runRounds, sumSplit } from './rounds.ts'

export interface TrainingOptions<Item, Prediction, Parameters = unknown> extends JobOptions<Item> {
  readonly learner: Learner<Prediction, Parameters>
  /**
   * Numbers within ±1e100, equally many for every item: 1 to 1_024, for a regression to 150. What it throws makes a bad record.
   */
  readonly features: (item: Item) => readonly number[]
  /** What is to be learnt; not for clustering. */
  readonly label?: (item: Item) => Prediction
  /** Each round reads the whole input. After so many the model is taken as it is. 2 to 1_000. Default 50. */
  readonly roundsMax?: number
}

/** What `JSON.stringify` keeps of a model. */
export interface ModelData<Parameters = unknown> extends InputCounts {
  readonly learner: string
  /** The number of features. */
  readonly dimensions: number
  readonly parameters: Parameters
  readonly rounds: number
  /** `false`: `roundsMax` ended it. */
  readonly converged: boolean
}

export interface Model<Item, Prediction, Parameters = unknown> extends ModelData<Parameters> {
  predict(item: Item): Prediction
}

export interface Training<Item, Prediction, Parameters = unknown>
  extends Jobs<Model<Item, Prediction, Parameters>> {
  /** Gives `predict` back to a model that was kept as JSON. */
  restore(data: ModelData<Parameters>): Model<Item, Prediction, Parameters>
}

const trainingNames = optionNames<TrainingOptions<unknown, unknown>>(
  {
    schema: true,
    version: true,
    from: true,
    concurrency: true,
    ttlMs: true,
    timeoutMs: true,
    retainMs: true,
    learner: true,
    features: true,
    label: true,
    roundsMax: true,
  },
  { epochs: 'roundsMax', maxIterations: 'roundsMax' },
)

/** Defines a kind of jobs. Opens nothing. @param name 1 to 80 characters. */
export function training<Item, Prediction, Parameters>(
  node: HoldfastNode,
  name: string,
  options: TrainingOptions<Item, Prediction, Parameters>,
): Training<Item, Prediction, Parameters> {
  const definition = jobDefinition(node, 'training', name, options)
  const { learner, features, label, roundsMax = 50 } = options
  const of = `of the training "${name}"`
  checkOptionNames(node, `the training "${name}"`, options, trainingNames)
  reportKeptOptions(node, learner)
  if (typeof learner?.step !== 'function') {
    throw new InvalidArgumentError(
      `learner ${of} is ${shownValue(learner)}; expected kMeans(…), logisticRegression(), linearRegression() or naiveBayes()`,
    )
  }
  requireSynchronous(`features ${of}`, features)
  requireInteger(`roundsMax ${of}`, roundsMax, 2, 1_000)
  if (learner.labelType !== undefined) requireSynchronous(`label ${of}`, label)
  else if (label !== undefined) {
    throw new InvalidArgumentError(
      `label ${of} is ${shownValue(label)}; expected none for ${learner.learner}`,
    )
  }

  function restore(data: ModelData<Parameters>): Model<Item, Prediction, Parameters> {
    if (data?.learner !== learner.learner || !data.parameters) {
      throw new InvalidArgumentError(
        `model ${of} is ${shownValue(data)}; expected one that ${learner.learner} has made`,
      )
    }
    return {
      ...data,
      predict(item) {
        const point = checkedFeatures(features(item), learner.featuresMax)
        if (point.length === data.dimensions) return learner.predict(data.parameters, point)
        throw new InvalidArgumentError(
          `the item has ${point.length} features; expected ${data.dimensions}`,
        )
      },
    }
  }

  return node.part('training', name, options, () => ({
    restore,
    ...jobsPart<RoundWork, ModelData<Parameters>, Model<Item, Prediction, Parameters>>(definition, {
      coordinate: (job) => runRounds(node.runtime.probe, job, learner, roundsMax),
      perform: (work, attempt) => sumSplit(options, work, attempt),
      endOf: restore,
    }),
  }))
}
