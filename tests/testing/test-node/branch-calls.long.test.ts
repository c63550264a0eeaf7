import { Pool } from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { engineSuiteWith, postgresServer } from '../../../src/api/testing/engines.ts'
import { crashAtEveryStep, type TestNode } from '../../../src/api/testing.ts'
import { branch, remoteBranch, twoPhaseCommit } from '../../../src/api/transactions.ts'

engineSuiteWith(describe)('postgres', 'crashAtEveryStep', () => {
  test('virtual time waits for the server of an XA branch', async () => {
    const server = await postgresServer()
    onTestFinished(() => server.stop())
    const pool = new Pool({ connectionString: server.url })
    pool.on('error', () => {}) // the server stops first
    await pool.query('CREATE TABLE sale (cents int)')
    await crashAtEveryStep(
      async () => {
        await pool.query('TRUNCATE sale')
        return {
          define(node: TestNode) {
            const sell = branch(node, 'sell', {
              database: postgres(pool),
              prepare: async (_, { tx }) => void (await tx.query('INSERT INTO sale VALUES (1)')),
            })
            return twoPhaseCommit<number>(node, 'place', { version: 1 }).step('sell', {
              remote: remoteBranch(sell),
            })
          },
          run: (place) => place.run(1, { id: 'o1' }),
          async check(_, { status }) {
            expect((await pool.query('SELECT * FROM sale')).rowCount).toBe(
              status === 'committed' ? 1 : 0,
            )
          },
        }
      },
      { observe: [] },
    )
  })
})
