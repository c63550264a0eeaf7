/** Sharded seats that refer to broadcast plans. */
import { expect } from 'vitest'
import { byHash } from '../../../../src/api/data.ts'
import { sql } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'
import { inTurn, rowsIn } from '../resharding/moving.ts'

export const broadcastTables = [
  'CREATE TABLE regions (id INT PRIMARY KEY)',
  `CREATE TABLE plans (id INT PRIMARY KEY, code INT UNIQUE, price INT, region INT,
    FOREIGN KEY (region) REFERENCES regions (id) ON DELETE CASCADE)`,
  'CREATE TABLE rates (id INT PRIMARY KEY)',
]

export function seatsOf({ engine, databases, open }: Fixture) {
  const isMysql = engine === 'mysql' || engine === 'mariadb'

  /** Plans 1 to 12 have one seat each, and 20 and 21 have none. */
  async function openSeats(foreignKey: string, guard?: boolean, tables = broadcastTables) {
    const { a, b, plain } = await databases(
      ['a', 'b', 'plain'],
      ...tables,
      `CREATE TABLE seats (id INT PRIMARY KEY, owner INT, plan INT, FOREIGN KEY ${foreignKey})`,
    )
    const { broadcast, shard } = open({
      databases: { a, b },
      placement: byHash({ buckets: 8 }),
      tables: { seats: 'owner' },
      broadcast: ['regions', 'plans', 'rates'],
      guard,
    })
    const change = (...texts: string[]) => broadcast((tx) => inTurn(tx, texts))
    const used = Array.from({ length: 12 }, (_, at) => at + 1)
    const firstRows = [
      'INSERT INTO regions VALUES (1)',
      'INSERT INTO rates (id) VALUES (1)',
      `INSERT INTO plans VALUES ${[...used, 20, 21].map((id) => `(${id}, ${id}, 0, 1)`)}`,
    ]
    await change(...firstRows)
    const firstSeats = `INSERT INTO seats VALUES ${used.map((id) => `(${id}, ${id}, ${id})`)}`
    await plain.transaction((tx) => inTurn(tx, [...firstRows, firstSeats]))
    for (const id of used)
      await shard(id).transaction((tx) => sql(tx, `INSERT INTO seats VALUES (${id}, ${id}, ${id})`))
    const seats = () => rowsIn([a, b], 'SELECT * FROM seats')
    const dump = async () => [await seats(), await rowsIn([a, b], 'SELECT * FROM plans')]
    async function refused(message: RegExp, ...texts: string[]) {
      const before = await dump()
      await expect(change(...texts), String(texts)).rejects.toMatchObject({
        outcome: 'invalid',
        message: expect.stringMatching(message),
      })
      expect(await dump()).toEqual(before)
    }
    /** Expects the outcome and the rows of a plain database, which has run only the statements of `same`. */
    async function same(...texts: string[]) {
      const calls = [plain.transaction((tx) => inTurn(tx, texts)), change(...texts)]
      const [expected, actual] = await Promise.allSettled(calls)
      expect(actual.status, `${texts}: ${actual.reason}`).toBe(expected.status)
      expect(await seats(), String(texts)).toEqual(await rowsIn([plain], 'SELECT * FROM seats'))
      for (const copy of [a, b])
        expect(await rowsIn([copy], 'SELECT * FROM plans')).toEqual(
          await rowsIn([plain], 'SELECT * FROM plans'),
        )
    }
    const [{ id: inB }] = await b.ask('SELECT id FROM seats')
    const [{ id: inA }] = await a.ask('SELECT id FROM seats')
    return { change, same, refused, seats, inA, inB, a, b }
  }
  const deleting = '(plan) REFERENCES plans (id) ON DELETE CASCADE'
  const [off, on] = isMysql
    ? ['foreign_key_checks = 0', 'foreign_key_checks = 1']
    : ['session_replication_role = replica', 'session_replication_role = origin']

  return { engine, isMysql, openSeats, deleting, off, on }
}
