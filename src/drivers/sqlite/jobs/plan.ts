/**
 * A plan is a part of a batch: its statements, and a function that parses their results.
 */
import type { SqlResult, SqlStatement } from '../../../runtime/sql.ts'

export interface Plan<Answer> {
  readonly statements: readonly SqlStatement[]
  answer(results: readonly SqlResult[]): Answer
}

/** Runs plans one after another in the same batch. */
export function inSequence<const Answers extends readonly unknown[]>(
  plans: {
    readonly [Index in keyof Answers]: Plan<Answers[Index]>
  },
): Plan<Answers> {
  return {
    statements: plans.flatMap((plan) => plan.statements),
    answer(results) {
      let end = 0
      return plans.map((plan) => {
        end += plan.statements.length
        return plan.answer(results.slice(end - plan.statements.length, end))
      }) as unknown as Answers
    },
  }
}

export const nothing: Plan<undefined> = { statements: [], answer: () => undefined }
