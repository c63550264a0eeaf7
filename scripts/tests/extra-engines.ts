/**
 * Adds the engines in `HOLDFAST_EXTRA_ENGINES` for the tests of jobs and stored data. CI names MariaDB and MySQL there,
 * because it has no time to run every test on them.
 */
import { relative } from 'node:path'
import { expect } from 'vitest'

const onExtraEngines =
  /job|schedule|disturbances|batch-isolation|orms\/|sharding\/tables|mariadb|mysql|golden\/dumps|migrations\/sql\.|compute\/(input|map-reduce)/

/** The two share a driver, so the slowest files run only on the last engine named. `test:long` runs them on both. */
const onOneExtraEngine =
  /guarantees\/stores\/|jobs-counts|jobs\/(attachments|unique-keys)|move\/jobs\/|migrations\/sql\.|workflow\/kills|job\/(stores|kills)|sharding\/tables|sharding\/pool/

const path = relative('.', expect.getState().testPath ?? '')
const { HOLDFAST_TEST_ENGINES: engines, HOLDFAST_EXTRA_ENGINES: extra } = process.env
if (engines && extra && onExtraEngines.test(path)) {
  const added = onOneExtraEngine.test(path) ? extra.split(',').at(-1) : extra
  process.env.HOLDFAST_TEST_ENGINES = `${engines},${added}`
}
