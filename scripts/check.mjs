/**
 * `npm run check`: the checks of CI that run no test.
 */
import { checks } from './checks.mjs'
import { report, step } from './steps.mjs'

for (const check of checks) await step(check)
report()
