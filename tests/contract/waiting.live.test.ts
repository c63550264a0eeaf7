/** The rules whose cases mostly wait for a silent server. */
import { runRules } from './harness/run-rule.ts'
import { waitingRules } from './rules/index.ts'

runRules(waitingRules, { concurrency: 24 })
