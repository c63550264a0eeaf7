/**
 * The rounds of a training: the task that sums one split, and the loop of the coordinator. Each round is a stage with tasks of
 * its own, so a late sum cannot enter a later round. The learner's state is saved after each.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireDataNumber,
  requireList,
  requireText,
  shownType,
} from '../../../core/options/arguments.ts'
import type { Probe } from '../../../core/runtime/runtime.ts'
import { createInputCounter, type SplitCounts } from '../input/input-counts.ts'
import type { TaskInput } from '../input/pages.ts'
import { scan } from '../input/scan.ts'
import type { Attempt, RunningComputation } from '../tasks/types.ts'
import type { Learner } from './learner.ts'
import { isMissing, requireNoCoercion, withoutCoercion } from './missing-values.ts'
import { createStatistics, type PartialStatistics } from './statistics.ts'
import type { ModelData, TrainingOptions } from './types.ts'
import { at, type Vector } from './vector.ts'

export interface RoundWork {
  readonly split: TaskInput
  readonly state: unknown
}

interface RoundOutput {
  readonly counts: SplitCounts
  readonly partial: PartialStatistics
  /** Each number of features, with the first line that has it. Only the coordinator knows which is right. */
  readonly shapes: readonly (readonly [dimensions: number, line: number, file?: string])[]
}

interface Checkpoint {
  readonly round: number
  readonly state?: unknown
}

/** Sums of squares of such numbers stay finite. */
const magnitudeMax = 1e100

const labelChecks = {
  number(value: unknown) {
    const label = toNumber('the label', value)
    requireDataNumber('the label', label, magnitudeMax)
    return label
  },
  boolean(value: unknown) {
    const isText = typeof value === 'string' && /^(true|false)$/i.test(value)
    const label = isText ? value.toLowerCase() === 'true' : value
    requireBoolean('the label', label)
    return label
  },
  string(label: unknown) {
    requireText('the label', label as string, 200)
    return label
  },
}

const isBad = (value: unknown): boolean =>
  !(typeof value === 'number' && Math.abs(value) <= magnitudeMax)

const decimal = /^\s*[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?\s*$/i

/** CSV has numbers as text, and Parquet has `bigint`. */
function toNumber(subject: string, value: unknown): unknown {
  if (isMissing(value)) {
    throw new InvalidArgumentError(
      `${subject} is missing; expected a number. skipMax skips such records`,
    )
  }
  if (typeof value === 'bigint') return Number(value)
  if (typeof value !== 'string') return value
  if (decimal.test(value)) return Number(value)
  throw new InvalidArgumentError(
    `${subject} is ${shownType(value)}; expected a number. The option types of the input reads decimal commas and missing values`,
  )
}

export function validateFeatures(features: Vector, featuresMax: number): Vector {
  requireList('features', features, featuresMax)
  if (features.findIndex(isBad) < 0) return features
  return Array.from(features, (value, index) => {
    const number = toNumber(`features[${index}]`, value) as number
    requireDataNumber(`features[${index}]`, number, magnitudeMax)
    return number
  })
}

export async function sumSplit<Item, Prediction>(
  { learner, features, label }: TrainingOptions<Item, Prediction>,
  { split, state }: RoundWork,
  attempt: Attempt,
): Promise<RoundOutput> {
  const sums = createStatistics()
  const shapes = new Map<number, RoundOutput['shapes'][number]>()
  const checkLabel = learner.labelType && labelChecks[learner.labelType]
  const valuesOf = (item: Item) => [...features(item), label?.(item)]
  const schema = attempt.schema && withoutCoercion(attempt.schema)
  const counts = await scan({ ...attempt, schema }, split, {
    convert(item: Item) {
      const point = validateFeatures(features(item), learner.featuresMax)
      const row = { point, label: checkLabel?.(label?.(item)) as Prediction }
      requireNoCoercion(item, valuesOf)
      return row
    },
    add(row, line, file): undefined {
      const { length } = row.point
      if (!shapes.has(length)) shapes.set(length, [length, line, file])
      if (shapes.size === 1) learner.add(sums, state, row.point, row.label)
    },
  })
  return { counts, partial: requireFinite(sums.partial()), shapes: [...shapes.values()] }
}

export async function runRounds<Parameters>(
  probe: Probe,
  computation: RunningComputation<RoundWork>,
  learner: Learner<unknown, Parameters>,
  roundsMax: number,
): Promise<ModelData<Parameters>> {
  let checkpoint = (computation.checkpoint ?? { round: 1 }) as Checkpoint
  for (;;) {
    const { round } = checkpoint
    const stage = `round ${round}`
    const { totals, ...summary } = await runRound(computation, stage, checkpoint.state)
    const { parameters, state } = requireFinite(learner.step(totals, checkpoint.state))
    const converged = state === undefined
    if (parameters !== undefined && (converged || round >= roundsMax)) {
      return { learner: learner.learner, parameters, rounds: round, converged, ...summary }
    }
    checkpoint = { round: round + 1, state }
    await computation.save(checkpoint)
    // A coordinator can die here. Then the old tasks stay until the job ends.
    if (!probe.chance('round-tasks-stay')) await computation.reset(stage, computation.splits.keys())
  }
}

async function runRound(computation: RunningComputation<RoundWork>, stage: string, state: unknown) {
  const totals = createStatistics()
  const counter = createInputCounter()
  let dimensions = 0
  const works = computation.splits.map((split) => ({ split, state }))
  await computation.stage<RoundOutput>(stage, works, ({ counts, partial, shapes }, index) => {
    const locate = counter.add(at(computation.splits, index), counts)
    for (const [length, line, file] of shapes) {
      dimensions ||= length
      if (length === dimensions) continue
      const details = locate({ file, line })
      throw new InvalidArgumentError(
        `${details.file}:${details.line}: the record has ${length} features; expected ${dimensions}, as the first has`,
        { details },
      )
    }
    totals.merge(partial)
  })
  if (dimensions === 0)
    throw new InvalidArgumentError('the input has no usable record; expected at least one')
  return { totals, dimensions, ...counter.total }
}

/** JSON would turn an overflow into `null`, which counts as 0. */
function requireFinite<Value>(value: Value): Value {
  if (typeof value === 'object' && value !== null) Object.values(value).forEach(requireFinite)
  if (typeof value !== 'number' || Number.isFinite(value)) return value
  throw new InvalidArgumentError(
    `the training has reached ${value}; expected features of less extreme scales`,
  )
}
