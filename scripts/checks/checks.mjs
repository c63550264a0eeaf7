/**
 * All checks that run no test. Some read the build, so that comes first.
 */
import { node, npmRun, npx } from '../steps.mjs'

export const build = ['build', node('scripts/build/build.mjs')]

export const checks = [
  ['types', npmRun('typecheck')],
  ['layers', node('scripts/checks/check-layers.mjs')],
  ['import cycles', node('scripts/checks/check-cycles.mjs')],
  ['style', node('scripts/checks/check-style.mjs')],
  ['lint and format', npx('biome', 'check', '.')],
  ['exports', node('scripts/build/generate-exports.mjs', '--check')],
  ['public API', node('scripts/checks/api-report.mjs', '--check')],
  ['wording', node('scripts/checks/check-wording.mjs')],
  ['page of events', node('scripts/docs/events-page.mjs', '--check')],
  ['reference', node('scripts/docs/reference.mjs', '--check')],
  ['mutants still apply', node('scripts/long-tests/mutate.mjs', '--check')],
]
