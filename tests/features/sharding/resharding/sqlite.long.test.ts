/** The schema cases on SQLite, which is fast enough for CI. The other engines are in `resharding.long.test.ts`. */
import { describe } from 'vitest'
import { fixture } from '../fixture.ts'
import { schemaCases } from './schema-cases.ts'

describe('sqlite', () => schemaCases(fixture('sqlite')))
