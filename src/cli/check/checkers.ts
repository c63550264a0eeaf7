/** The checkers of `holdfast check`, by model name. */

import { InvalidArgumentError } from '../../errors.ts'
import { canonical, simple } from '../../verification/formats/canonical.ts'
import type { EdnValue } from '../../verification/formats/edn.ts'
import { paired, type RecordedEvent } from '../../verification/formats/recorded.ts'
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
  translated,
  whole,
} from '../../verification/formats/translate.ts'
import type { History, Value, Verdict } from '../../verification/history.ts'
import type { IsolationLevel, IsolationModel } from '../../verification/isolation/index.ts'
import { checkIsolation, transactionsOf } from '../../verification/isolation/index.ts'
import { checkLinearizability } from '../../verification/linearizability/checker.ts'
import { counterexample } from '../../verification/linearizability/counterexample.ts'
import type { Model } from '../../verification/linearizability/model.ts'
import { type Keyed, perKey } from '../../verification/linearizability/per-key.ts'
import { counter } from '../../verification/models/counter.ts'
import { fencedLock } from '../../verification/models/fenced-lock.ts'
import { keyValue } from '../../verification/models/key-value.ts'
import { multiRegister } from '../../verification/models/multi-register.ts'
import { mutex } from '../../verification/models/mutex.ts'
import { queue } from '../../verification/models/queue.ts'
import { casRegister } from '../../verification/models/register.ts'
import { set } from '../../verification/models/set.ts'
import { stack } from '../../verification/models/stack.ts'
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
  readonly drawn?: Drawn
}

/** One partition of the history, with the operations that explain the verdict. */
export interface Drawn {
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
  register: linearizable((options) => casRegister(first(options), 'register'), registerMeaning),
  'cas-register': linearizable((options) => casRegister(first(options)), casRegisterMeaning),
  'multi-register': linearizable((options) => multiRegister(firsts(options)), multiRegisterMeaning),
  'key-value': linearizable(
    ({ initial, unset }) => keyValue(text(initial, unset)),
    keyValueMeaning,
  ),
  queue: linearizable(fromNothing('queue', queue), queueMeaning),
  stack: linearizable(fromNothing('stack', stack), stackMeaning),
  set: linearizable(fromNothing('set', set), setMeaning),
  counter: linearizable((options) => counter(number(options)), counterMeaning),
  mutex: linearizable(fromNothing('mutex', mutex), mutexMeaning),
  'fenced-lock': linearizable(fromNothing('fenced-lock', fencedLock), fencedLockMeaning),
  'list-append': isolated('list-append'),
  'rw-register': isolated('rw-register'),
}

function first({ initial }: CheckOptions): Value {
  return initial === undefined ? null : simple(initial)
}

/** One value for all registers, or a map of them. */
function firsts(options: CheckOptions): Value | ReadonlyMap<string, Value> {
  const { initial } = options
  if (!(initial instanceof Map)) return first(options)
  const byKey: ReadonlyMap<EdnValue, EdnValue> = initial
  return new Map(Array.from(byKey, ([key, value]) => [canonical(key), simple(value)]))
}

function text(initial: EdnValue | undefined, unset: '' | null): string | null {
  if (initial === undefined) return unset
  return initial === null ? null : canonical(initial)
}

function number({ initial }: CheckOptions): bigint {
  const value = initial === undefined ? 0n : whole(initial)
  if (value !== undefined) return value
  throw new InvalidArgumentError('--initial of a counter is a whole number')
}

function fromNothing<Made>(name: string, make: () => Made): (options: CheckOptions) => Made {
  return ({ initial }) => {
    if (initial === undefined) return make()
    throw new InvalidArgumentError(`--initial means nothing to a ${name}, which begins empty`)
  }
}

/** The maximum number of operations in each list of the evidence. */
const toldMax = 50
/** The maximum number of operations in the diagram of a valid history. */
const rightMax = 1_000

function linearizable<State, Input, Output>(
  modelOf: (options: CheckOptions) => Model<State, Input, Output>,
  meaning: Translation<Input, Output>,
): Checker {
  return (events, options) => {
    if (options.level !== undefined) {
      throw new InvalidArgumentError('--level is for transactions: list-append and rw-register')
    }
    const model = perKey(modelOf(options))
    const { operations, lines } = translated(paired(events), meaning, options)
    const report = checkLinearizability(operations, model, options)
    const { verdict, evidence, spent, undecided } = report
    const facts = { verdict, operations: operations.length }
    if (verdict === 'unknown') return { ...facts, evidence: { spent, undecided } }
    if (evidence === undefined) {
      if (!options.drawn) return facts
      const bars = barsOf(operations.slice(0, rightMax), lines, model, undefined)
      const none: ReadonlySet<Bar> = new Set()
      return {
        ...facts,
        drawn: { bars: [...bars.values()], order: new Map(), stuck: none, reason: none },
      }
    }
    const bars = barsOf(operations, lines, model, evidence.partition)
    const accused = evidence.reason ?? [...bars.keys()]
    const fewest = fewestOf(operations, model, accused)
    const reason = fewest.length > 0 ? fewest : (evidence.reason ?? [])
    const named = (chosen: readonly number[]): Bar[] =>
      chosen.flatMap((place) => bars.get(place) ?? [])
    const told = (chosen: readonly number[]): unknown[] =>
      named(chosen.slice(-toldMax)).map(({ line, process, text }) => ({ line, process, text }))
    return {
      ...facts,
      evidence: {
        ...(evidence.partition ? { key: evidence.partition } : {}),
        reason: told(reason),
        linearized: evidence.prefix.length,
        last: told(evidence.prefix.slice(-5)),
        cannotFollow: told(evidence.stuck),
      },
      drawn: {
        bars: [...bars.values()],
        order: new Map(named(evidence.prefix).map((bar, index) => [bar, index])),
        stuck: new Set(named(evidence.stuck)),
        reason: new Set(named(reason)),
      },
    }
  }
}

/** Shrinks the operations to a small counterexample. It is empty if the search ran out of steps. */
function fewestOf<State, Input, Output>(
  operations: History<Input, Output>,
  model: Model<State, Input, Output>,
  places: readonly number[],
): readonly number[] {
  const history = places.flatMap((place) => operations[place] ?? [])
  return counterexample(history, model).map((index) => places[index] ?? 0)
}

/** Returns the bars of one partition, or of all, by their position in the history. */
function barsOf<State, Input, Output>(
  operations: History<Keyed<Input>, Output>,
  lines: readonly number[],
  model: Model<State, Keyed<Input>, Output>,
  part: string | undefined,
): Map<number, Bar> {
  const bars = new Map<number, Bar>()
  operations.forEach(({ process, input, output, calledAt, returnedAt }, place) => {
    if (part !== undefined && model.partition?.(input) !== part) return
    const text = model.describe?.(input, output) ?? ''
    bars.set(place, { process, line: lines[place] ?? 0, text, calledAt, returnedAt })
  })
  return bars
}

function isolated(model: IsolationModel): Checker {
  return (events, { timeoutMs, nowMs, level, initial }) => {
    if (initial !== undefined) {
      throw new InvalidArgumentError(
        `--initial means nothing to ${model}: nothing was written at first`,
      )
    }
    let ordered = true
    function* watched(): Generator<RecordedEvent, void, undefined> {
      for (const event of events) {
        ordered &&= event.process !== ''
        yield event
      }
    }
    const history = transactionsOf(watched(), model)
    const judged = { model, level, timeoutMs, nowMs, realtime: ordered, process: ordered }
    const { verdict, levels, anomalies, counts, problem } = checkIsolation(history, judged)
    const facts = { verdict, operations: history.length }
    if (verdict === 'ok') return facts
    const unordered = { code: 'no-process', words: 'no :process, so no order in time is judged' }
    const why = problem ?? (ordered ? undefined : unordered)
    return { ...facts, evidence: { levels, counts, anomalies, problem: why } }
  }
}
