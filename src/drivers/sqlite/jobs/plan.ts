/**
 * A plan is a part of a batch: its statements, and a function that parses their results.
 */
import type { SqlResult, SqlStatement } from '../../../runtime/sql.ts'

export interface Plan<Result> {
  readonly statements: readonly SqlStatement[]
  parse(results: readonly SqlResult[]): Result
}

/** Runs plans one after another in the same batch. */
export function combinePlans<const Results extends readonly unknown[]>(
  plans: {
    readonly [Index in keyof Results]: Plan<Results[Index]>
  },
): Plan<Results> {
  return {
    statements: plans.flatMap((plan) => plan.statements),
    parse(results) {
      let end = 0
      return plans.map((plan) => {
        end += plan.statements.length
        return plan.parse(results.slice(end - plan.statements.length, end))
      }) as unknown as Results
    },
  }
}

export const emptyPlan: Plan<undefined> = { statements: [], parse: () => undefined }
