import { DatabaseSync } from 'node:sqlite'
import { afterAll, beforeEach, describe, expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { transaction } from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { holdfast } from '../../../../src/node/index.ts'

const node = holdfast({ namespace: 'isolation', observe: [] })
const one = new DatabaseSync(':memory:')
one.exec('CREATE TABLE account (id INTEGER PRIMARY KEY, cents INTEGER)')
const transfer = transaction(node, 'transfer', { database: sqlite(one), isolation: 'serializable' })
const add = (id: number): string => `UPDATE account SET cents = cents + 1 WHERE id = ${id}`
const cents = () =>
  one
    .prepare('SELECT cents FROM account ORDER BY id')
    .all()
    .map((row) => row.cents)

beforeEach(
  () => void one.exec('DELETE FROM account; INSERT INTO account VALUES (1, 0), (2, 0), (3, 0)'),
)
afterAll(() => node.stop())

describe('a transaction on SQLite is all or nothing', () => {
  it('prepared statements do not commit by themselves after an await', async () => {
    const outside = one.prepare(add(1))
    const declared = transfer.run(async () => {
      await outside.run()
      await outside.run()
    })
    await expect(declared).rejects.toThrow('expected synchronous work')
    const chained = transfer.run((tx) => {
      const inside = tx.prepare(add(2))
      return Promise.resolve(inside.run()).then(() => inside.run())
    })
    await expect(chained).rejects.toThrow('expected synchronous work')
    expect(cents()).toEqual([0, 0, 0])
  })

  it('a statement that is kept works in later transactions, also after a rollback', async () => {
    let kept: unknown
    const work = (isRefused) => (tx) => {
      kept ??= tx.prepare(add(1))
      kept.run()
      return isRefused ? refuse('no') : undefined
    }
    await expect(transfer.run(work(true))).rejects.toMatchObject({ code: 'refused' })
    await transfer.run(work(false))
    expect(cents()).toEqual([1, 0, 0])
  })

  it('nothing commits after a caught error that ended the transaction', async () => {
    const duplicate = 'INSERT OR ROLLBACK INTO account (id) VALUES (1)'
    const outside = one.prepare(add(3))
    const ended = transfer.run((tx) => {
      tx.prepare(add(1)).run()
      expect(() => tx.prepare(duplicate).run()).toThrow('UNIQUE')
      outside.run()
    })
    await expect(ended).rejects.toMatchObject({ code: 'invalid-argument' })
    expect(cents()).toEqual([0, 0, 0])
  })

  it("a helper's transaction is a savepoint, and a commit beside tx is an unknown outcome", async () => {
    await transfer.run((tx) => {
      tx.exec(`BEGIN IMMEDIATE; ${add(1)}; COMMIT`)
      for (const sql of ['BEGIN', add(2), 'ROLLBACK']) tx.prepare(sql).run()
    })
    const refused = (through) =>
      transfer.run((tx) => {
        tx.prepare(add(3)).run()
        ;(through ?? tx).exec('COMMIT')
        return refuse('no')
      })
    await expect(refused(undefined)).rejects.toMatchObject({ outcome: 'not-applied' })
    expect(cents()).toEqual([1, 0, 0])
    await expect(refused(one)).rejects.toMatchObject({ outcome: 'unknown' })
  })
})
