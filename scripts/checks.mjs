/**
 * All checks that run no test. The type check is first, because CI runs it beside the others.
 */
import { node, npmRun, npx } from './steps.mjs'

export const checks = [
  ['types', npmRun('typecheck')],
  ['layers', node('scripts/check-layers.mjs')],
  ['import cycles', node('scripts/check-cycles.mjs')],
  ['style', node('scripts/check-style.mjs')],
  ['lint and format', npx('biome', 'check', '.')],
  ['build', node('scripts/build.mjs')],
  ['exports', node('scripts/generate-exports.mjs', '--check')],
  ['public API', node('scripts/api-report.mjs', '--check')],
  ['wording', node('scripts/check-wording.mjs')],
  ['page of events', node('scripts/events-page.mjs', '--check')],
  ['mutants still apply', node('scripts/mutate.mjs', '--check')],
]
