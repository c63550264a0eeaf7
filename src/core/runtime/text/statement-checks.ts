/** Lets a feature refuse statements of the user's work, without giving the work another `tx`. */
import { processWide } from '../modules/process-wide.ts'

/** By the `tx` of a driver's transaction. The driver calls the check with each text, which does not run if the check throws. */
export const statementChecks: WeakMap<object, (sql: string) => void> = processWide(
  'transactions.statementChecks',
  () => new WeakMap(),
)
