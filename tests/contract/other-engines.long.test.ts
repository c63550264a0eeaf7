import { runRules } from './harness/run-rule.ts'
import { rules } from './rules/index.ts'

runRules(rules, { concurrency: 8, part: 'rest' })
