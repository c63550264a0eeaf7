import { describe, expect, it } from 'vitest'
import type { SqlStatement } from '../../../../src/api/runtime.ts'
import { inVirtualTime } from '../../../../src/api/testing.ts'
import { InvalidArgumentError } from '../../../../src/core/errors/errors.ts'
import type { SqlDatabase } from '../../../../src/core/ports/sql-database.ts'
import { openDatabase } from '../../../../src/drivers/sqlite/sql-database.ts'
import { markerTable } from '../../../../src/features/transactions/participant/batch-marker.ts'
import { participant } from '../../../../src/features/transactions/participant/participant.ts'

const tables = `
  CREATE TABLE account (name TEXT PRIMARY KEY, balance INTEGER NOT NULL);
  INSERT INTO account VALUES ('kelp', 100);`
const scope = 'ledger'

/** Takes the amount, if it is there. */
function take(amount: number): SqlStatement[] {
  const sql = 'UPDATE account SET balance = balance - ?1 WHERE name = ?2 AND balance >= ?1'
  return [{ sql, parameters: [amount, 'kelp'], expect: 1 }]
}

const give = (amount: number): SqlStatement[] => [
  {
    sql: 'UPDATE account SET balance = balance + ?1 WHERE name = ?2',
    parameters: [amount, 'kelp'],
    expect: 1,
  },
]

function withDatabase(
  body: (db: SqlDatabase, balance: () => Promise<number>) => Promise<void>,
): Promise<void> {
  return inVirtualTime(async (_world, runtime) => {
    const db = await openDatabase(runtime, {
      path: '/bank.db',
      migrations: [markerTable, tables],
    })
    await body(db, async () => {
      const statements = [{ sql: 'SELECT balance FROM account' }]
      const { results } = await db.run({ mode: 'read', statements })
      return Number(results[0]?.rows[0]?.balance)
    })
  })
}

describe('participant', () => {
  it('applies one of two concurrent deliveries, and keeps scopes apart', () =>
    withDatabase(async (db, balance) => {
      const apply = (scope: string, receipt: number) =>
        participant(db, { scope }).apply('m1', take(10), receipt)
      expect(await Promise.all([apply(scope, 7), apply(scope, 8), apply('other', 9)])).toEqual([
        { status: 'applied', first: true, result: 7 },
        { status: 'applied', first: false, result: 7 },
        { status: 'applied', first: true, result: 9 },
      ])
      expect(await balance()).toBe(80)
    }))

  it('G-9: bad names are refused', () =>
    withDatabase(async (db) => {
      for (const [name, id] of [
        [scope, ''],
        [scope, 'x'.repeat(401)],
        [' ', 'm1'],
      ]) {
        const work = participant(db, { scope: name }).apply(id, take(1))
        await expect(work).rejects.toThrow(InvalidArgumentError)
      }
    }))

  it('applies once and undoes once', () =>
    withDatabase(async (db, balance) => {
      const bank = participant(db, { scope })
      expect(await bank.apply('s/1', take(10), 'ok')).toMatchObject({ first: true, result: 'ok' })
      expect(await bank.apply('s/1', take(10), '?')).toMatchObject({ first: false, result: 'ok' })
      expect(await balance()).toBe(90)
      expect(await bank.undo('s/1', give(10))).toEqual({ status: 'undone', was: 'applied' })
      expect(await bank.undo('s/1', give(10))).toEqual({ status: 'undone', was: 'undone' })
      expect(await balance()).toBe(100)
      expect(await bank.apply('s/1', take(10))).toEqual({ status: 'undone' })
      expect(await balance()).toBe(100)
    }))

  it('SG-2, G-5: undone before it came: the late original is refused', () =>
    withDatabase(async (db, balance) => {
      const bank = participant(db, { scope })
      expect(await bank.undo('s/1', give(10))).toEqual({ status: 'undone', was: 'nothing' })
      expect(await bank.apply('s/1', take(10))).toEqual({ status: 'undone' })
      expect(await balance()).toBe(100)
    }))

  it('a refusal stands, and needs no undoing', () =>
    withDatabase(async (db, balance) => {
      const bank = participant(db, { scope })
      expect(await bank.apply('s/1', take(1_000))).toEqual({ status: 'refused', refusedAt: 0 })
      expect(await bank.apply('s/1', take(1))).toEqual({ status: 'refused' })
      expect(await bank.undo('s/1', give(1_000))).toEqual({ status: 'undone', was: 'nothing' })
      expect(await balance()).toBe(100)
    }))

  it('an original and its undoing at the same instant leave nothing behind', () =>
    withDatabase(async (db, balance) => {
      const bank = participant(db, { scope })
      const ids = Array.from({ length: 20 }, (_, index) => `s/${index}`)
      await Promise.all(ids.flatMap((id) => [bank.apply(id, take(1)), bank.undo(id, give(1))]))
      await Promise.all(ids.flatMap((id) => [bank.undo(id, give(1)), bank.apply(id, take(1))]))
      expect(await balance()).toBe(100)
    }))

  it('an undoing that cannot be done says so and changes nothing', () =>
    withDatabase(async (db, balance) => {
      const bank = participant(db, { scope })
      await bank.apply('s/1', take(10))
      expect(await bank.undo('s/1', take(1_000))).toMatchObject({ status: 'refused', refusedAt: 0 })
      expect(await balance()).toBe(90)
      expect(await bank.undo('s/1', give(10))).toMatchObject({ was: 'applied' })
    }))
})
