/**
 * Adds the engines in `HOLDFAST_EXTRA_ENGINES` for the tests of jobs and stored data. CI names MariaDB and MySQL there,
 * because it has no time to run every test on them.
 */
import { relative } from 'node:path'
import { expect } from 'vitest'
import { extraEnginesOf } from './ci-engines.mjs'

const path = relative('.', expect.getState().testPath ?? '')
const { HOLDFAST_TEST_ENGINES: engines, HOLDFAST_EXTRA_ENGINES: extra } = process.env
if (engines && extra) {
  process.env.HOLDFAST_TEST_ENGINES = [engines, ...extraEnginesOf(path, extra.split(','))].join()
}
