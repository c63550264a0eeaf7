/** The cases that need rates, long waits or many callers. */
import { simulateRules } from './harness/run-rule.ts'
import { rules } from './rules/index.ts'

simulateRules(rules)
