/**
 * The transactions of every ORM on MariaDB, MySQL and SQLite.
 */
import { describe } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { ormCases } from './cases.ts'
import { orms } from './orms.mjs'
import { places } from './places.ts'

const engineSuite = engineSuiteWith(describe)

engineSuite('mariadb', 'ORMs on MariaDB', () => {
  const withConnector = (place, max) => orms.Sequelize(place, max, 'mariadb')
  ormCases('mysql', places.mariadb, {
    ...orms,
    'Sequelize with the package mariadb': withConnector,
  })
})

engineSuite('mysql', 'ORMs on MySQL', () => ormCases('mysql', places.mysql))

describe('ORMs on SQLite', () => ormCases('sqlite', places.sqlite))
