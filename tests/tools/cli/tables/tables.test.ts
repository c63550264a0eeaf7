import { expect, it } from 'vitest'
import { renderTablesSql } from '../../../../src/tools/cli/tables/tables.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'

it('the script for SQLite runs, and runs again', () => {
  const database = userDatabase()
  database.exec(renderTablesSql('sqlite'))
  database.exec(renderTablesSql('sqlite'))
  const found = database.prepare("SELECT name FROM sqlite_master WHERE type = 'table'").all()
  const names = ['holdfast_fence', 'holdfast_outbox', 'holdfast_inbox', 'holdfast_database']
  expect(found.map(({ name }) => name)).toEqual(expect.arrayContaining(names))
})

it('each dialect has its own', () => {
  expect(renderTablesSql('postgres')).toContain('BIGSERIAL')
  expect(renderTablesSql('mysql')).toContain('ENGINE=InnoDB')
})
