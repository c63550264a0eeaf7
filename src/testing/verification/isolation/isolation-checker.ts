/**
 * Adapts `checkIsolation` to the checker interface. An operation's input is a transaction's steps, and its output is the same
 * steps with the values that were read.
 */
import type { HistoryJudge } from '../checker.ts'
import { checkIsolation, type IsolationOptions } from './check.ts'
import type { ListStep, RegisterStep } from './transaction.ts'
import type { IsolationModel } from './validate.ts'

export interface TransactionSteps {
  /** In program order. In the input, a read's value is ignored; pass `null`. */
  readonly steps: readonly (ListStep | RegisterStep)[]
}

/**
 * Creates a checker for the isolation level in `options.level`. A failed call is an aborted transaction, and an open call may
 * or may not have committed.
 */
export function isolated(
  model: IsolationModel,
  options: Omit<IsolationOptions, 'model'> = {},
): HistoryJudge<TransactionSteps, TransactionSteps> {
  const level = options.level ?? 'strict-serializable'
  return {
    name: `${level}(${model})`,
    judge(history) {
      const transactions = history.map(({ process, input, output, failed, ...times }) => {
        const open = times.returnedAt === Number.POSITIVE_INFINITY
        const status = failed === true ? 'aborted' : open ? 'unknown' : 'committed'
        const { steps } = output ?? input
        return { ...times, process, status, steps } as const
      })
      const report = checkIsolation(transactions, { ...options, model })
      const { verdict, anomalies, problem } = report
      const [worst] = anomalies.filter(({ breaks }) => breaks.includes(level))
      if (verdict !== 'violation' || worst === undefined) {
        return { verdict, ...(problem === undefined ? {} : { words: problem.words }) }
      }
      const { name, words, transactions: places } = worst
      return { verdict, kind: name, words: `${name}: ${words}`, places }
    },
  }
}
