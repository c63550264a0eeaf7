/**
 * The overrides of dynamic rules, one for each row of a table or finding.
 */
import type { RuleOverride, RuleSetting, RuleTarget } from '../../../../features/rules/types.ts'

export type Override = RuleOverride & Omit<RuleSetting, 'override'> & Omit<RuleTarget, 'settings'>

export function listOverrides(targets: readonly RuleTarget[]): Override[] {
  return targets.flatMap(({ settings, ...target }) =>
    settings.flatMap(({ override, ...setting }) =>
      override ? [{ ...target, ...setting, ...override }] : [],
    ),
  )
}
