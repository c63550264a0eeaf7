import { fork } from 'node:child_process'
import { once } from 'node:events'
import { expect, it, onTestFinished, vi } from 'vitest'
import { duringResharding } from './commit-cases.ts'
import { poolSuite, rowsOf } from './fixture.ts'
import { openShop } from './shop.ts'
import { nameOf, rename } from './transaction-cases.ts'

for (const engine of ['postgres', 'mysql', 'mariadb'] as const) {
  poolSuite(engine, (fixture) => {
    duringResharding(fixture)

    it('lets the mover end a branch that no pool recovers', async () => {
      const { shop, node, urls, usersIn, definition, real, close } = await openShop(
        engine,
        fixture.serverUrl,
      )
      onTestFinished(close)
      const writes = [usersIn.a[0], usersIn.b[0]].map((user) => rename(user, 'lost'))
      const input = { engine, namespace: node.namespace, urls, tables: definition.tables, writes }
      const prepared =
        engine === 'postgres'
          ? 'SELECT 1 FROM pg_prepared_xacts WHERE database = current_database()'
          : 'XA RECOVER'
      for (let answers = 1; (await rowsOf(real.b, prepared)).length === 0; answers++) {
        const program = new URL('killed-commit.mjs', import.meta.url)
        await once(fork(program, [JSON.stringify({ ...input, answers })], { execArgv: [] }), 'exit')
      }
      // The branch is in the target, where it causes no overrun of a pause.
      const event = vi.spyOn(node.observer, 'event')
      expect(await shop.resharding.run({ databases: ['b'] })).toEqual({ status: 'committed' })
      expect(event).toHaveBeenCalledWith('branchRecovered', expect.anything())
    })

    it('commits all or nothing if its process is killed after any statement of a commit', async () => {
      const { node, urls, usersIn, definition, pool } = fixture
      const users = [usersIn.a[0], usersIn.b[0]]
      const counts = []
      for (let answers = 1, code = null; code === null; answers++) {
        const writes = users.map((user) => rename(user, answers))
        const input = {
          engine,
          namespace: node.namespace,
          urls,
          tables: definition.tables,
          writes,
          answers,
        }
        const child = fork(new URL('killed-commit.mjs', import.meta.url), [JSON.stringify(input)], {
          execArgv: [],
        })
        code = (await once(child, 'exit'))[0]
        const rows = await Promise.all(
          users.map((user) => rowsOf(pool, `${nameOf(user)} FOR UPDATE`)),
        )
        counts.push(rows.filter(([{ name }]) => name === String(answers)).length)
      }
      expect(counts.join('')).toMatch(/^00+22+$/)
    }, 300_000)
  })
}
