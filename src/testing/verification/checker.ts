/**
 * A checker is a named object that reads a history and returns a verdict. The simulator accepts any checker through this
 * interface.
 */
import type { CheckReport } from './checks/findings.ts'
import type { History, Operation, Verdict } from './history.ts'
import { type CheckOptions, checkLinearizability } from './linearizability/checker.ts'
import { counterexample } from './linearizability/counterexample.ts'
import type { Model } from './linearizability/model.ts'

/** An operation, with `failed` set if it definitely had no effect. */
export interface Attempt<Input = unknown, Output = unknown> extends Operation<Input, Output> {
  readonly failed?: boolean
}

export interface HistoryJudge<Input = unknown, Output = unknown> {
  readonly name: string
  /** Checks a recorded history. */
  judge(history: readonly Attempt<Input, Output>[]): HistoryJudgement
}

export interface HistoryJudgement {
  readonly verdict: Verdict
  /** The kind of violation. */
  readonly kind?: string
  /** A human-readable explanation. */
  readonly words?: string
  /** The indexes of the conflicting operations in the history. */
  readonly places?: readonly number[]
}

export interface LinearizableOptions extends Pick<CheckOptions, 'memoryMax'> {
  /** The search steps after which the verdict is `unknown`. Default 5_000_000, which takes seconds. */
  readonly stepsMax?: number
}

/**
 * Creates a linearizability checker. It searches for a sequential order that respects real time and explains all outputs.
 * Failed operations are ignored. If no operation completed, the verdict is `unknown`.
 *
 * @param model a model such as `register(0)`, or its factory, such as `register` or `keyValue`.
 */
export function linearizable<State, Input, Output>(
  model: Model<State, Input, Output> | (() => Model<State, Input, Output>),
  { stepsMax = 5_000_000, memoryMax = 500_000 }: LinearizableOptions = {},
): HistoryJudge<Input, Output> {
  const resolved = typeof model === 'function' ? model() : model
  return {
    name: `linearizable(${resolved.name})`,
    judge(history) {
      const indexes = history.flatMap(({ failed }, at) => (failed === true ? [] : [at]))
      const operations = indexes.flatMap((at) => history[at] ?? [])
      if (!operations.some(({ returnedAt }) => Number.isFinite(returnedAt))) {
        return { verdict: 'unknown', words: 'nothing was answered' }
      }
      const report = checkLinearizability(operations, resolved, { stepsMax, memoryMax })
      const { verdict, evidence, spent } = report
      if (verdict === 'unknown') return { verdict, words: `${spent} ran out` }
      if (evidence === undefined) return { verdict }
      return {
        verdict,
        kind: 'no order',
        words: `no order of ${describeViolation(operations, resolved, evidence.partition)}`,
        places: findConflict(operations, resolved, evidence).flatMap(
          (index) => indexes[index] ?? [],
        ),
      }
    },
  }
}

/**
 * Turns a check, such as one of deliveries, leases or totals, into a checker for `world.check`.
 *
 * @param check returns a report. The kind of its first finding becomes the kind of the violation.
 */
export function checked<Kind extends string>(
  name: string,
  check: (history: readonly Attempt[]) => CheckReport<Kind>,
): HistoryJudge {
  return {
    name,
    judge(history) {
      const { verdict, findings } = check(history)
      const [first] = findings
      if (first === undefined) return { verdict }
      const words = findings.slice(0, findingsShownMax).map((finding) => finding.words)
      return { verdict, kind: first.kind, words: words.join('; ') }
    },
  }
}

const findingsShownMax = 5

function describeViolation<State, Input, Output>(
  operations: History<Input, Output>,
  model: Model<State, Input, Output>,
  partition: string | undefined,
): string {
  const text = `${operations.length} operations is right`
  return model.partition === undefined || partition === undefined ? text : `${text}: ${partition}`
}

/** Returns a minimal counterexample, or else the operations at which the search was stuck. */
function findConflict<State, Input, Output>(
  operations: History<Input, Output>,
  model: Model<State, Input, Output>,
  evidence: { readonly prefix: readonly number[]; readonly stuck: readonly number[] },
): readonly number[] {
  const minimal = counterexample(operations, model)
  return minimal.length > 0 ? minimal : [...evidence.prefix.slice(-3), ...evidence.stuck]
}
