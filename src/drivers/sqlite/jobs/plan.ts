/**
 * A plan is a part of a batch: its statements, and a function that parses their results.
 */
import type { SqlResult, SqlStatement } from '../../../core/runtime/sql.ts'

export interface Plan<Result> {
  readonly statements: readonly SqlStatement[]
  parse(results: readonly SqlResult[]): Result
}
