/** The part of the tests of queries over shards that is quick enough for CI. */
import { it, vi } from 'vitest'
import { clientCases } from '../client-cases.ts'
import { expectEqualToOneDatabase, schemaSeeds } from '../equivalence.ts'
import { fixture } from '../fixture.ts'

vi.setConfig({ testTimeout: 240_000 })
const sqlite = fixture('sqlite')

it.each(schemaSeeds(4))('SH-6: queries over the shards of schema %i equal one database', (seed) =>
  expectEqualToOneDatabase(sqlite, seed, 130),
)

clientCases(sqlite)
