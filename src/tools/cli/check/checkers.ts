/** The checkers of `holdfast check`, by model name. */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { canonical, toScalar } from '../../../testing/verification/formats/canonical.ts'
import type { EdnValue } from '../../../testing/verification/formats/edn.ts'
import { paired, type RecordedEvent } from '../../../testing/verification/formats/recorded.ts'
import {
  casRegisterMeaning,
  counterMeaning,
  fencedLockMeaning,
  keyValueMeaning,
  multiRegisterMeaning,
  mutexMeaning,
  queueMeaning,
  registerMeaning,
  setMeaning,
  stackMeaning,
  type Translation,
  toBigInt,
  translated,
} from '../../../testing/verification/formats/translate.ts'
import type { History, Value, Verdict } from '../../../testing/verification/history.ts'
import type {
  IsolationLevel,
  IsolationModel,
} from '../../../testing/verification/isolation/index.ts'
import { checkIsolation, transactionsOf } from '../../../testing/verification/isolation/index.ts'
import { checkLinearizability } from '../../../testing/verification/linearizability/checker.ts'
import { counterexample } from '../../../testing/verification/linearizability/counterexample.ts'
import type { Model } from '../../../testing/verification/linearizability/model.ts'
import { type Keyed, perKey } from '../../../testing/verification/linearizability/per-key.ts'
import { counter } from '../../../testing/verification/models/counter.ts'
import { fencedLock } from '../../../testing/verification/models/fenced-lock.ts'
import { keyValue } from '../../../testing/verification/models/key-value.ts'
import { multiRegister } from '../../../testing/verification/models/multi-register.ts'
import { mutex } from '../../../testing/verification/models/mutex.ts'
import { queue } from '../../../testing/verification/models/queue.ts'
import { casRegister } from '../../../testing/verification/models/register.ts'
import { set } from '../../../testing/verification/models/set.ts'
import { stack } from '../../../testing/verification/models/stack.ts'
import type { ModelName } from './model-names.ts'

export interface CheckOptions {
  readonly failedCas: 'absent' | 'observed'
  readonly timeoutMs: number
  readonly nowMs: () => number
  /** Overrides the model's initial value of a register, key or counter. */
  readonly initial: EdnValue | undefined
  /** The value of a key that was never written, in a key-value history. */
  readonly unset: '' | null
  /** Applies only to transaction models. */
  readonly level: IsolationLevel | undefined
  /** Whether to return a diagram even for a valid history. */
  readonly drawn: boolean
}

export interface CheckResult {
  readonly verdict: Verdict
  readonly operations: number
  /** JSON that explains a violation, or names the exhausted limit of an unknown verdict. */
  readonly evidence?: unknown
  readonly drawn?: Diagram
}

/** One partition of the history, with the operations that explain the verdict. */
export interface Diagram {
  readonly bars: readonly Bar[]
  /** The position of each operation in the longest valid linearization. */
  readonly order: ReadonlyMap<Bar, number>
  readonly stuck: ReadonlySet<Bar>
  readonly reason: ReadonlySet<Bar>
}

export interface Bar {
  readonly process: number | string
  readonly line: number
  readonly text: string
  readonly calledAt: number
  readonly returnedAt: number
}

export type Checker = (events: Iterable<RecordedEvent>, options: CheckOptions) => CheckResult

export const checkers: Readonly<Record<ModelName, Checker>> = {
  register: createChecker(
    (options) => casRegister(initialValue(options), 'register'),
    registerMeaning,
  ),
  'cas-register': createChecker(
    (options) => casRegister(initialValue(options)),
    casRegisterMeaning,
  ),
  'multi-register': createChecker(
    (options) => multiRegister(initialValues(options)),
    multiRegisterMeaning,
  ),
  'key-value': createChecker(
    ({ initial, unset }) => keyValue(text(initial, unset)),
    keyValueMeaning,
  ),
  queue: createChecker(withoutInitial('queue', queue), queueMeaning),
  stack: createChecker(withoutInitial('stack', stack), stackMeaning),
  set: createChecker(withoutInitial('set', set), setMeaning),
  counter: createChecker((options) => counter(initialCount(options)), counterMeaning),
  mutex: createChecker(withoutInitial('mutex', mutex), mutexMeaning),
  'fenced-lock': createChecker(withoutInitial('fenced-lock', fencedLock), fencedLockMeaning),
  'list-append': createIsolationChecker('list-append'),
  'rw-register': createIsolationChecker('rw-register'),
}

function initialValue({ initial }: CheckOptions): Value {
  return initial === undefined ? null : toScalar(initial)
}

/** One value for all registers, or a map of them. */
function initialValues(options: CheckOptions): Value | ReadonlyMap<string, Value> {
  const { initial } = options
  if (!(initial instanceof Map)) return initialValue(options)
  const byKey: ReadonlyMap<EdnValue, EdnValue> = initial
  return new Map(Array.from(byKey, ([key, value]) => [canonical(key), toScalar(value)]))
}

function text(initial: EdnValue | undefined, unset: '' | null): string | null {
  if (initial === undefined) return unset
  return initial === null ? null : canonical(initial)
}

function initialCount({ initial }: CheckOptions): bigint {
  const value = initial === undefined ? 0n : toBigInt(initial)
  if (value !== undefined) return value
  throw new InvalidArgumentError('--initial of a counter is a whole number')
}

function withoutInitial<Result>(
  name: string,
  create: () => Result,
): (options: CheckOptions) => Result {
  return ({ initial }) => {
    if (initial === undefined) return create()
    throw new InvalidArgumentError(`--initial means nothing to a ${name}, which begins empty`)
  }
}

/** The maximum number of operations in each list of the evidence. */
const reportedMax = 50
/** The maximum number of operations in the diagram of a valid history. */
const validBarsMax = 1_000

function createChecker<State, Input, Output>(
  createModel: (options: CheckOptions) => Model<State, Input, Output>,
  translation: Translation<Input, Output>,
): Checker {
  return (events, options) => {
    if (options.level !== undefined) {
      throw new InvalidArgumentError('--level is for transactions: list-append and rw-register')
    }
    const model = perKey(createModel(options))
    const { operations, lines } = translated(paired(events), translation, options)
    const report = checkLinearizability(operations, model, options)
    const { verdict, evidence, spent, undecided } = report
    const result = { verdict, operations: operations.length }
    if (verdict === 'unknown') return { ...result, evidence: { spent, undecided } }
    if (evidence === undefined) {
      if (!options.drawn) return result
      const bars = createBars(operations.slice(0, validBarsMax), lines, model, undefined)
      const none: ReadonlySet<Bar> = new Set()
      return {
        ...result,
        drawn: { bars: [...bars.values()], order: new Map(), stuck: none, reason: none },
      }
    }
    const bars = createBars(operations, lines, model, evidence.partition)
    const suspects = evidence.reason ?? [...bars.keys()]
    const minimal = shrinkViolation(operations, model, suspects)
    const reason = minimal.length > 0 ? minimal : (evidence.reason ?? [])
    const barsAt = (positions: readonly number[]): Bar[] =>
      positions.flatMap((position) => bars.get(position) ?? [])
    const describe = (positions: readonly number[]): unknown[] =>
      barsAt(positions.slice(-reportedMax)).map(({ line, process, text }) => ({
        line,
        process,
        text,
      }))
    return {
      ...result,
      evidence: {
        ...(evidence.partition ? { key: evidence.partition } : {}),
        reason: describe(reason),
        linearized: evidence.prefix.length,
        last: describe(evidence.prefix.slice(-5)),
        cannotFollow: describe(evidence.stuck),
      },
      drawn: {
        bars: [...bars.values()],
        order: new Map(barsAt(evidence.prefix).map((bar, index) => [bar, index])),
        stuck: new Set(barsAt(evidence.stuck)),
        reason: new Set(barsAt(reason)),
      },
    }
  }
}

/** Shrinks the operations to a small counterexample. It is empty if the search ran out of steps. */
function shrinkViolation<State, Input, Output>(
  operations: History<Input, Output>,
  model: Model<State, Input, Output>,
  positions: readonly number[],
): readonly number[] {
  const history = positions.flatMap((position) => operations[position] ?? [])
  return counterexample(history, model).map((index) => positions[index] ?? 0)
}

/** Returns the bars of one partition, or of all, by their position in the history. */
function createBars<State, Input, Output>(
  operations: History<Keyed<Input>, Output>,
  lines: readonly number[],
  model: Model<State, Keyed<Input>, Output>,
  partition: string | undefined,
): Map<number, Bar> {
  const bars = new Map<number, Bar>()
  operations.forEach(({ process, input, output, calledAt, returnedAt }, position) => {
    if (partition !== undefined && model.partition?.(input) !== partition) return
    const text = model.describe?.(input, output) ?? ''
    bars.set(position, { process, line: lines[position] ?? 0, text, calledAt, returnedAt })
  })
  return bars
}

function createIsolationChecker(model: IsolationModel): Checker {
  return (events, { timeoutMs, nowMs, level, initial }) => {
    if (initial !== undefined) {
      throw new InvalidArgumentError(
        `--initial means nothing to ${model}: nothing was written at first`,
      )
    }
    let ordered = true
    function* trackOrdering(): Generator<RecordedEvent, void, undefined> {
      for (const event of events) {
        ordered &&= event.process !== ''
        yield event
      }
    }
    const history = transactionsOf(trackOrdering(), model)
    const options = { model, level, timeoutMs, nowMs, realtime: ordered, process: ordered }
    const { verdict, levels, anomalies, counts, problem } = checkIsolation(history, options)
    const result = { verdict, operations: history.length }
    if (verdict === 'ok') return result
    const unordered = { code: 'no-process', words: 'no :process, so no order in time is judged' }
    const reason = problem ?? (ordered ? undefined : unordered)
    return { ...result, evidence: { levels, counts, anomalies, problem: reason } }
  }
}
