/**
 * Values as operators type and read them, on the command line and in the console.
 */
import { isAmbiguousNumber } from '../../core/runtime/reading/ambiguous-number.ts'
import type { RuleValue, RuleValues } from './types.ts'

/** Text that is no decimal number, or an ambiguous one, stays text, and the check of its option says what it expects. */
export function parseRuleValue(text: string): RuleValue {
  const isNumber = /^-?(\d+(_\d+)*(\.\d+)?|\.\d+)$/.test(text)
  return isNumber && !isAmbiguousNumber(text)
    ? Number(text.replaceAll('_', ''))
    : (text as RuleValue)
}

/** `circuit=open timeoutMs=500`. */
export function formatRuleValues(values: RuleValues): string {
  return Object.entries(values)
    .map(([name, value]) => `${name}=${value}`)
    .join(' ')
}
