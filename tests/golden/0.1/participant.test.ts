/** The markers of 0.1 have the scope `stock`, without a namespace. */
import { DatabaseSync } from 'node:sqlite'
import { holdfast } from 'holdfast'
import { sqlite, sqliteDatabase } from 'holdfast/drivers/sqlite'
import { inVirtualTime } from 'holdfast/testing'
import { participant } from 'holdfast/transactions'
import { expect, it } from 'vitest'
import { golden, namespace } from './fixture.ts'

const reserved = 'place/half/way/reserve'
const take = 'UPDATE stock SET free = free - 1'
const giveBack = 'UPDATE stock SET free = free + 1'
const free = 'SELECT free FROM stock'

function withNode(body) {
  return () =>
    inVirtualTime(async (_, runtime) => {
      const node = holdfast({ namespace, otherwise: sqlite('/shop.db'), runtime, observe: [] })
      await body(node).finally(() => node.stop())
    })
}

it(
  'a participant on a sqliteDatabase knows what 0.1 has applied, refused and undone',
  withNode(async (node) => {
    const database = await sqliteDatabase(node, { path: '/stock.db', migrations: [golden.notes] })
    const units = async () =>
      (await database.run({ statements: [{ sql: free }] })).results[0].rows[0].free
    const before = await units()
    const stock = participant(node, 'stock')
    expect(await stock.apply(database, reserved, [{ sql: take }])).toBe('applied')
    expect(await stock.apply(database, 'sold-out', [{ sql: take }])).toBe('refused')
    expect(await stock.apply(database, 'undone-early', [{ sql: take }])).toBe('undone')
    expect(await units()).toBe(before)
    await stock.undo(database, reserved, [{ sql: giveBack }])
    expect(await units()).toBe(before + 1)
  }),
)

it(
  'so does one in a transaction, also after the first was rolled back',
  withNode(async (node) => {
    const database = new DatabaseSync(':memory:')
    database.exec(golden.notes)
    const stock = participant(node, 'stock')
    const reserve = () => stock.apply(database, reserved, () => 'reserved again')
    for (const end of ['ROLLBACK', 'COMMIT']) {
      database.exec('BEGIN')
      expect([reserve(), reserve()]).toEqual(['shelf 7', 'shelf 7'])
      database.exec(end)
    }
    database.close()
  }),
)

it(
  'a name with a slash does not take the markers of another namespace',
  withNode(async (node) => {
    const migrations = [golden.notes, "UPDATE holdfast_effects SET scope = 'other/stock'"]
    const database = await sqliteDatabase(node, { path: '/stock.db', migrations })
    expect(await participant(node, 'other/stock').apply(database, 'sold-out', [])).toBe('applied')
  }),
)
