/**
 * The transactions of every ORM on MariaDB, MySQL and SQLite, and of MikroORM 6 also on Postgres.
 */
import { describe } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { ormCases } from './cases.ts'
import { kyselys } from './clients.mjs'
import { fromPrevious, orms } from './orms.mjs'
import { places } from './places.ts'

const engineSuite = engineSuiteWith(describe)

/** Holdfast has separate code for MikroORM 6, which is built on Knex. */
const previous = fromPrevious({ MikroORM: orms.MikroORM })
const all = { ...orms, ...previous, Kysely: kyselys.Kysely }

engineSuite('postgres', 'ORMs on Postgres', () => ormCases('postgres', places.postgres, previous))

engineSuite('mariadb', 'ORMs on MariaDB', () => {
  const withConnector = (place, max) => orms.Sequelize(place, max, 'mariadb')
  ormCases('mysql', places.mariadb, {
    ...all,
    'Sequelize with the package mariadb': withConnector,
  })
})

engineSuite('mysql', 'ORMs on MySQL', () => ormCases('mysql', places.mysql, all))

describe('ORMs on SQLite', () => ormCases('sqlite', places.sqlite, all))
