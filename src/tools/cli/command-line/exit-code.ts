/**
 * Exit codes, the same for every command.
 */
import type { Outcome } from '../../../core/errors/errors.ts'

export const exitCodeText = `exit code: 0 success; 1 a problem was found, or the command failed; 2 invalid usage;
           3 unknown: no verdict was reached, or a change may have happened`

export const exitCodeOf: Readonly<Record<Outcome, number>> = {
  'not-applied': 1,
  invalid: 2,
  unknown: 3,
}
