/**
 * Distributed training in synchronous rounds. All started processes sum the statistics of their splits, and a learner builds a
 * model from the totals.
 *
 * The model does not depend on how the rows are split or ordered, apart from rounding. Its quality is not guaranteed, so test
 * it on held-out rows.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireInteger, shownValue } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Input } from '../input/input.ts'
import { requireSynchronous } from '../input/synchronous.ts'
import { type SqlInput, withQueryInput } from '../sql/query-input.ts'
import type { QueryWork } from '../sql/query-task.ts'
import { createComputationPart } from '../tasks/computation-part.ts'
import { defineComputation } from '../tasks/definition.ts'
import type { Jobs } from '../tasks/types.ts'
import { requireNoCoercion } from './missing-values.ts'
import { type RoundWork, runRounds, sumSplit, validateFeatures } from './rounds.ts'
import type { ModelData, TrainingOptions } from './types.ts'
import type { Vector } from './vector.ts'

export interface Model<Item, Prediction, Parameters = unknown> extends ModelData<Parameters> {
  /** Applies the trained model to one item. */
  predict(item: Item): Prediction
  /**
   * The probability that the label of the item is `true`, from 0 to 1.
   * @throws {InvalidArgumentError} the learner is not `logisticRegression`.
   */
  probability(item: Item): number
}

export interface Training<Item, Prediction, Parameters = unknown>
  extends Jobs<Model<Item, Prediction, Parameters>, Input | SqlInput> {
  /** Restores a model that was saved as JSON, including its methods. */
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
    engine: true,
    shuffle: true,
  },
  { epochs: 'roundsMax', maxIterations: 'roundsMax' },
)

/**
 * Defines data-parallel training of a model over files, shared among all started processes.
 *
 * Each row counts once in each round, even if processes crash. The model equals that of one machine, up to rounding.
 * @param name 1 to 80 characters.
 *
 * @example
 * const postage = training(node, 'postage', {
 *   learner: linearRegression(),
 *   features: (parcel: { kg: number; cents: number }) => [parcel.kg],
 *   label: (parcel) => parcel.cents,
 * })
 * const model = await postage.run(jsonLines('parcels.jsonl'))
 */
export function training<Item, Prediction, Parameters>(
  node: HoldfastNode,
  name: string,
  options: TrainingOptions<Item, Prediction, Parameters>,
): Training<Item, Prediction, Parameters> {
  const definition = defineComputation(node, 'training', name, options)
  const { learner, features, label, roundsMax = 50 } = options
  const of = `of the training "${name}"`
  checkOptionNames(node, `the training "${name}"`, options, trainingNames)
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
    function toPoint(item: Item): Vector {
      const point = validateFeatures(features(item), learner.featuresMax)
      requireNoCoercion(item, features)
      if (point.length === data.dimensions) return point
      throw new InvalidArgumentError(
        `the item has ${point.length} features; expected ${data.dimensions}`,
      )
    }
    return {
      ...data,
      predict: (item) => learner.predict(data.parameters, toPoint(item)),
      probability(item) {
        if (learner.probability) return learner.probability(data.parameters, toPoint(item))
        throw new InvalidArgumentError(
          `learner ${of} is ${learner.learner}, which gives no probabilities; expected logisticRegression()`,
        )
      },
    }
  }

  type End = Model<Item, Prediction, Parameters>
  const program = withQueryInput<RoundWork, ModelData<Parameters>, End>(definition, options, {
    coordinate: (job) => runRounds(node.runtime.probe, job, learner, roundsMax),
    perform: (work, attempt) => sumSplit(options, work, attempt),
    toResult: restore,
  })
  return node.part('training', name, options, () => ({
    restore,
    ...createComputationPart<RoundWork | QueryWork, ModelData<Parameters>, End, Input | SqlInput>(
      definition,
      program,
    ),
  }))
}
