/**
 * The decisions that differ with the release that began a run. A run's metadata names its rules and never changes, so they last
 * through continuations and repairs. None of them affects how a stored history replays.
 */

import type { JobMeta } from '../core/values.ts'
import type { RunRules } from './rule-types.ts'
import { rulesUntil05 } from './stored-rules/rules-until-0.5.ts'

/** They never read the source text of a function, which a bundler or minifier changes. */
const currentRules: RunRules = {
  classifyCallback: () => 'unknown',
  describeStep: () => 'a function',
  mayContinue: () => false,
  judgeInput: ({ converted, hasPassedOn }) => {
    if (converted.every(({ isPassedOn }) => isPassedOn)) return 'parsed'
    const isUndone = !hasPassedOn && converted.every(({ restoresInput }) => restoresInput)
    return isUndone ? 'ambiguous' : 'undeclared'
  },
}

export const rulesOf = ({ rules }: Pick<JobMeta, 'rules'>): RunRules =>
  rules === undefined ? rulesUntil05 : currentRules
