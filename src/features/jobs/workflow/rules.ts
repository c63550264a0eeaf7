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
  defersConverters: false,
  describeStep: () => 'a function',
  mayContinue: () => false,
  judgeInput: ({ converted }) =>
    converted.every(({ isPassedOn }) => isPassedOn) ? 'parsed' : 'ambiguous',
}

const rulesOf06: RunRules = { ...currentRules, defersConverters: true }

export function rulesOf({ rules }: Pick<JobMeta, 'rules'>): RunRules {
  if (rules === undefined) return rulesUntil05
  return rules === 2 ? rulesOf06 : currentRules
}
