/** The rules whose cases keep the processor busy. */
import { runRules } from './harness/run-rule.ts'
import { rules, waitingRules } from './rules/index.ts'

runRules(
  rules.filter((rule) => !waitingRules.includes(rule)),
  { concurrency: 8 },
)
