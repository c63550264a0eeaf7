/** Resharding of real schemas on SQLite, Postgres, MariaDB and MySQL. All cases of an engine share one server. */
import { onEachEngine } from '../fixture.ts'
import { companionCases } from './companion-cases.ts'
import { largeKeyCases } from './large-key-cases.ts'
import { postgresCases } from './postgres-cases.ts'
import { rangeCases } from './range-cases.ts'
import { schemaCases } from './schema-cases.ts'

onEachEngine((fixture) => {
  if (fixture.engine !== 'sqlite') schemaCases(fixture)
  if (fixture.engine === 'postgres') postgresCases(fixture)
  companionCases(fixture)
  rangeCases(fixture)
  largeKeyCases(fixture)
})
