import { expect, it } from 'vitest'
import { compareAndSet } from '../../../../src/features/transactions/compare-and-set/compare-and-set.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'

const table =
  'CREATE TABLE product (id TEXT PRIMARY KEY, version INTEGER, name TEXT, "inStock" INT)'

it('CC-1: of two who read one version, one changes the row', () => {
  const database = userDatabase(table, "INSERT INTO product VALUES ('a', 7, 'Soap', 1)")
  const set = (version: number, name: string) =>
    database.transact((tx) =>
      compareAndSet(tx, 'product', { id: 'a', version }, { name, inStock: false }),
    )
  expect(set(7, 'Kelp soap')).toBe(8)
  expect(set(7, 'Late')).toBeUndefined()
  expect(set(8, 'Soap')).toBe(9)
  // Changed there and back, and still noticed.
  expect(set(7, 'Later')).toBeUndefined()
  expect(database.prepare('SELECT * FROM product').all()).toEqual([
    { id: 'a', version: 9, name: 'Soap', inStock: 0 },
  ])
})

it('a row that is gone is a refusal; names and values that cannot be are errors', () => {
  const database = userDatabase(table)
  database.transact((tx) => {
    const row = { id: 'a', version: 1 }
    expect(compareAndSet(tx, 'product', row, { name: 'x' })).toBeUndefined()
    expect(() => compareAndSet(tx, 'product', row, {})).toThrow('number of changes is 0')
    expect(() => compareAndSet(tx, 'product', row, { version: 3 })).toThrow('other columns')
    expect(() => compareAndSet(tx, 'a" SET x', row, { name: 'x' })).toThrow('without quotes')
    expect(() => compareAndSet(tx, 'product', row, { 'na?me': 'x' })).toThrow('without quotes')
    expect(() => compareAndSet(tx, 'product', row, { name: {} as never })).toThrow('expected text')
    expect(() => compareAndSet(tx, 'product', null as never, { name: 'x' })).toThrow('expected')
  })
})
