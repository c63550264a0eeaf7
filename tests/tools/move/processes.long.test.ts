/** A process without workers on a SQL server: a move finds its connections, or its next connection finds the move. */
import { holdfast } from 'holdfast'
import { store } from 'holdfast/data'
import { mariadb } from 'holdfast/drivers/mariadb'
import { postgres } from 'holdfast/drivers/postgres'
import { job } from 'holdfast/jobs'
import mysql2 from 'mysql2/promise'
import pg from 'pg'
import { test } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { unlockSource } from '../../../src/tools/move/unlock.ts'
import { expectOpenPoolStopped, expectProcessFound } from './processes.ts'
import { addressIn, move, storeFactory, suiteOn, type TestStore, withNode } from './stores.ts'

const newStore = storeFactory()

/** A driver on the user's pool, which closes idle connections at once. */
function withOwnPool({ engine, store: url, schema }: TestStore) {
  if (engine === 'postgres') {
    const pool = new pg.Pool({ connectionString: url, idleTimeoutMillis: 50 })
    return { pool, driver: postgres(pool, { schema }), openCount: () => pool.totalCount }
  }
  const pool = mysql2.createPool({ uri: url, maxIdle: 0, idleTimeout: 50 })
  return { pool, driver: mariadb(pool), openCount: () => pool.pool._allConnections.length }
}

for (const kind of ['postgres', 'postgres-schema', 'mariadb', 'mysql'] as const) {
  suiteOn([kind], `a process without workers on ${kind}`, () => {
    test('stops a move of its namespace only', async ({ expect }) => {
      await expectProcessFound(expect, await newStore(kind), await newStore('sqlite'))
    })

    test('cannot write after a move while its own pool stays open', async ({ expect }) => {
      await expectOpenPoolStopped(expect, await newStore(kind), await newStore('sqlite'))
    })

    test('is not waited for if nobody else is connected', async ({ expect }) => {
      const [from, steps] = [await newStore(kind), []]
      await withNode(from, (node) => store(node, 'sessions').set('ann', 1))
      await move(from, await newStore('sqlite'), {
        markValidMs: 1,
        progress: (text) => steps.push(text),
      })
      expect(steps.join()).not.toContain('have seen the move')
    })

    test('does not stop a move from another database', async ({ expect }) => {
      const [from, other] = [await newStore(kind), await newStore(kind)]
      await withNode(from, (node) => store(node, 'sessions').set('ann', 1))
      await withNode(other, async (node) => {
        await store(node, 'sessions').set('bob', 1)
        expect((await move(from, await newStore('sqlite'))).ports).toContain('records')
      })
    })

    for (const port of ['records', 'jobs'] as const) {
      test(`cannot write ${port} after a move that ran while it had no connection`, async ({
        expect,
      }) => {
        const [from, to] = [await newStore(kind), await newStore('sqlite')]
        const { pool, driver, openCount } = withOwnPool(from)
        const node = holdfast({ namespace: 'shop', [port]: driver, observe: [] })
        const [sessions, mail] = [store(node, 'sessions'), job(node, 'mail')]
        const write = (id: string) =>
          port === 'jobs' ? mail.begin(1, { id }) : sessions.set(id, 1)
        try {
          await write('before')
          await expect.poll(openCount, { timeout: 20_000 }).toBe(0)
          await move(from, to)
          await expect(write('after')).rejects.toThrow('were moved to')
          const source = await addressIn(from)
          await unlockSource({ runtime: nodeRuntime(), namespace: 'shop', from: source })
          await write('unlocked')
        } finally {
          await node.stop({ drainMs: 0 })
          await pool.end()
        }
      })
    }

    test('keeps the other ports if it starts after a move of some', async ({ expect }) => {
      const [from, to] = [await newStore(kind), await newStore('sqlite')]
      await withNode(from, (node) => job(node, 'mail').begin(1))
      await move(from, to, { ports: ['jobs'] })
      const { pool, driver, openCount } = withOwnPool(from)
      async function writeTwice(node) {
        const sessions = store(node, 'sessions')
        await sessions.set('ann', 1)
        await expect.poll(openCount, { timeout: 20_000 }).toBe(0)
        await sessions.set('ann', 2)
      }
      await withNode(from, writeTwice, { otherwise: driver }).finally(() => pool.end())
    })
  })
}
