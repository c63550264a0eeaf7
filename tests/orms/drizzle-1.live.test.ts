/** Jobs and workflows in the transactions of Drizzle 1.0, whose classes have other names than those of 0.x. */
import { describe } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { clients } from './clients.mjs'
import { jobCases } from './job-cases.ts'
import { places } from './places.ts'

for (const [engine, dialect] of [
  ['postgres', 'postgres'],
  ['mariadb', 'mysql'],
] as const) {
  engineSuiteWith(describe)(engine, `Drizzle 1.0 on ${engine}`, () => {
    const drizzles = Object.entries(clients[dialect]).filter(([name]) =>
      name.startsWith('Drizzle 1'),
    )
    jobCases(dialect, places[engine], Object.fromEntries(drizzles))
  })
}
