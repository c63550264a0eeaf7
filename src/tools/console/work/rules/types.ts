/**
 * Dynamic rules as the console's server and page exchange them.
 */
import type { Conditions } from '../../../../features/rules/rule-book.ts'
import type { RuleChange, RuleTarget, RuleValues } from '../../../../features/rules/types.ts'

export interface SetRuleRequest extends Conditions {
  readonly target: string
  readonly values: RuleValues
  readonly forMs?: number | undefined
}

export interface UnsetRuleRequest extends Pick<Conditions, 'seen'> {
  readonly target: string
  readonly names?: readonly string[] | undefined
}

export interface OperatorRules {
  list(): Promise<readonly RuleTarget[]>
  history(): Promise<readonly RuleChange[]>
  set(request: SetRuleRequest, user?: string): Promise<RuleChange>
  unset(request: UnsetRuleRequest, user?: string): Promise<boolean>
}
