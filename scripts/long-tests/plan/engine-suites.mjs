/**
 * What tests get for `holdfast/testing/engines` in the release gate and the search: see `../../tests/built-modules.ts`.
 *
 *   HOLDFAST_OMITTED_ENGINES  suites that need one of these are skipped, and the others keep their full size
 *   HOLDFAST_CI_ENGINES       suites that need any other get a mark in their title, by which the gate selects them
 */
import { env } from 'node:process'
import { engineSuiteWith as original } from '../../../src/api/testing/engines.ts'
import { notInCi, omissionOf } from './suite-titles.mjs'

// biome-ignore lint/performance/noReExportAll: this module stands in for the whole entry point
export * from '../../../src/api/testing/engines.ts'

const omitted = env.HOLDFAST_OMITTED_ENGINES.split(',')
const inCi = env.HOLDFAST_CI_ENGINES?.split(',')

export const engineSuiteWith = (describe, options) => (needed, name, body) => {
  const engines = [needed].flat()
  const isMarked = inCi !== undefined && engines.some((engine) => !inCi.includes(engine))
  const title = isMarked ? `${name}${notInCi}` : name
  const absent = engines.find((engine) => omitted.includes(engine))
  if (absent === undefined) original(describe, options)(needed, title, body)
  else describe.skip(`${title} ${omissionOf(absent)}`, body)
}
