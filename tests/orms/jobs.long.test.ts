/**
 * Jobs and workflows in the transactions of every client and ORM that runs on Node 20, in two releases, on every database.
 */
import { beforeAll, describe } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { clients } from './clients.mjs'
import { installSet } from './install.mjs'
import { jobCases, synchronousCases } from './job-cases.ts'
import { fromSet, orms } from './orms.mjs'
import { places } from './places.ts'

beforeAll(() => installSet('previous'), 900_000)

/** The releases of Prisma and MikroORM in `orms` are already the ones before the newest. */
const { Prisma: _, MikroORM: __, ...others } = orms
const allOn = (dialect) => ({
  ...orms,
  ...clients[dialect],
  ...fromSet('previous', { ...others, ...clients[dialect] }),
})

for (const engine of ['postgres', 'mysql', 'mariadb'] as const) {
  const dialect = engine === 'postgres' ? engine : 'mysql'
  engineSuiteWith(describe)(engine, `on ${engine}`, () =>
    jobCases(dialect, places[engine], allOn(dialect)),
  )
}

describe('on sqlite', () => {
  jobCases('sqlite', places.sqlite, allOn('sqlite'))
  describe.each(['.', 'previous'])('from %s', (set) => synchronousCases(places.sqlite, set))
})
