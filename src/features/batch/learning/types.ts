/**
 * The options of a training, and its model as plain data.
 */
import type { InputCounts } from '../input/input-counts.ts'
import type { QueryInputOptions } from '../sql/query-input.ts'
import type { JobOptions } from '../tasks/types.ts'
import type { Learner } from './learner.ts'

export interface TrainingOptions<Item, Prediction, Parameters = unknown>
  extends JobOptions<Item>,
    QueryInputOptions {
  /** The algorithm: `kMeans`, `linearRegression`, `logisticRegression` or `naiveBayes`. */
  readonly learner: Learner<Prediction, Parameters>
  /**
   * Returns the feature vector of a record, always of the same length. A throw makes it a bad record. Range: 1 to 1_024
   * numbers within ±1e100 (150 for a regression).
   */
  readonly features: (item: Item) => readonly number[]
  /** Returns the value to predict. Required for every learner but `kMeans`, which refuses it. */
  readonly label?: (item: Item) => Prediction
  /**
   * The most passes over the input. At the limit the model is returned with `converged: false`. Range: 2 to 1_000.
   * @defaultValue 50
   */
  readonly roundsMax?: number
}

/** What `JSON.stringify` keeps of a model. */
export interface ModelData<Parameters = unknown> extends InputCounts {
  readonly learner: string
  /** The number of features. */
  readonly dimensions: number
  readonly parameters: Parameters
  readonly rounds: number
  /** `false` if training stopped at `roundsMax`. */
  readonly converged: boolean
}
