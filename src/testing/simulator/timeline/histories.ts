/**
 * The histories of a run and their checkers, which run after the workload, healing and the final checks. A checker that cannot
 * decide is reported by name and does not count as a pass.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import { ConfigurationError } from '../../../core/errors/errors.ts'
import type { SimulationContext } from '../simulation-context.ts'
import { createHistory, type HistoryOperation, type RecordedHistory } from './history.ts'
import { shortText } from './history-text.ts'

/** A checker of `holdfast/verification`, or your own. */
export interface HistoryJudge<Input = unknown, Output = unknown> {
  /** The name under which a violation is reported, such as `linearizable(register)`. */
  readonly name: string
  /** Checks a history. It must be pure, and give the same result on every machine. */
  judge(history: readonly HistoryOperation<Input, Output>[]): Judgement
}

export interface Judgement {
  /** `unknown`: the checker ran out of steps, or the history does not say enough. The seed does not count. */
  readonly verdict: 'ok' | 'violation' | 'unknown'
  /** The kind of violation, which shrinking preserves. */
  readonly kind?: string
  /** A human-readable explanation. */
  readonly words?: string
  /** The indexes of the conflicting operations in the history. */
  readonly places?: readonly number[]
}

export interface Histories {
  history(name: string): RecordedHistory
  check(checker: HistoryJudge, historyName: string): void
  /** Runs the checkers, and calls `fail` with the first violation. */
  runCheckers(fail: (name: string, message: string, kind: string | undefined) => void): void
  /** Checkers that could not decide, with the reason. */
  undecided(): readonly string[]
  /** Has anything been recorded? */
  isUsed(): boolean
  reasonNotToCount(): string | undefined
}

const blamedMax = 12

export function createHistories(core: SimulationContext): Histories {
  const byName = new Map<string, RecordedHistory>()
  const checks: { readonly judge: HistoryJudge; readonly historyName: string }[] = []
  const undecided: string[] = []
  let emptyName: string | undefined

  function history(name: string): RecordedHistory {
    let recorded = byName.get(name)
    if (recorded === undefined) {
      recorded = createHistory(core)
      byName.set(name, recorded)
    }
    return recorded
  }

  return {
    history,
    check(checker, historyName) {
      if (typeof checker?.judge !== 'function') {
        throw new ConfigurationError(
          'check() got no checker; expected one of holdfast/verification. Use afterHealing() for a plain function',
        )
      }
      if (
        checks.some(
          (check) => check.judge.name === checker.name && check.historyName === historyName,
        )
      ) {
        throw new ConfigurationError(`"${historyName}" is checked by "${checker.name}" already`)
      }
      checks.push({ judge: checker, historyName })
    },
    runCheckers(fail) {
      for (const { judge: checker, historyName } of checks) {
        const recorded = history(historyName)
        const operations = recorded.operations()
        const { verdict, kind, words = '', places = [] } = runChecker(checker, operations)
        if (operations.length === 0) emptyName ??= historyName
        if (verdict === 'unknown') undecided.push(`${checker.name}: ${words || 'unknown'}`)
        if (verdict !== 'violation') continue
        recorded.blame(places)
        const reason = [words, ...formatOperations(operations, places)].filter(
          (text) => text !== '',
        )
        return fail(checker.name, reason.join('\n'), kind)
      }
    },
    undecided: () => undecided,
    isUsed: () => [...byName.values()].some((recorded) => recorded.operations().length > 0),
    reasonNotToCount() {
      const [first] = undecided
      if (first !== undefined) return `a checker could not decide: ${first}`
      return emptyName && `the checked history "${emptyName}" is empty`
    },
  }
}

/** A checker that throws, or gives no verdict, has not passed the history. */
function runChecker(checker: HistoryJudge, operations: readonly HistoryOperation[]): Judgement {
  try {
    const checkResult = checker.judge(operations)
    if (['ok', 'violation', 'unknown'].includes(checkResult?.verdict)) return checkResult
    Promise.resolve(checkResult).catch(() => {})
    const words =
      "the checker gave no verdict; expected { verdict: 'ok' | 'violation' | 'unknown' }, and no promise"
    return { verdict: 'violation', words }
  } catch (error) {
    return { verdict: 'violation', words: `the checker threw: ${errorText(error)}` }
  }
}

function formatOperations(
  operations: readonly HistoryOperation[],
  places: readonly number[],
): string[] {
  const lines = places.slice(0, blamedMax).flatMap((index) => {
    const operation = operations[index]
    return operation === undefined ? [] : [`  ${formatOperation(operation)}`]
  })
  const more = places.length - blamedMax
  return more > 0 ? [...lines, `  and ${more} more`] : lines
}

function formatOperation({
  process,
  input,
  output,
  calledAt,
  returnedAt,
}: HistoryOperation): string {
  const open = returnedAt === Number.POSITIVE_INFINITY
  const end = open ? 'never' : `${returnedAt.toFixed(3)} ms`
  const result = open ? 'no answer' : shortText(output)
  return `${process}  ${shortText(input)} → ${result}  (${calledAt.toFixed(3)} ms to ${end})`
}
