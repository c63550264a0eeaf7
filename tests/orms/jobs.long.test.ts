/**
 * Jobs and workflows in the transactions of every client and ORM, in two major lines, on every database.
 */
import { describe } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { clients } from './clients.mjs'
import { jobCases, synchronousCases } from './job-cases.ts'
import { fromPrevious, orms, ormsOn } from './orms.mjs'
import { places } from './places.ts'

const { 'Prisma 7': _, ...others } = orms
const allOn = (dialect) => ({
  ...ormsOn(dialect),
  ...clients[dialect],
  ...fromPrevious({ ...others, ...clients[dialect] }),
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
