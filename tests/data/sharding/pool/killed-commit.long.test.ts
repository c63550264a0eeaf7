import { fork } from 'node:child_process'
import { once } from 'node:events'
import { expect, it } from 'vitest'
import { duringResharding } from './commit-cases.ts'
import { poolSuite, rowsOf } from './fixture.ts'
import { nameOf, rename } from './transaction-cases.ts'

for (const engine of ['postgres', 'mysql', 'mariadb'] as const) {
  poolSuite(engine, (fixture) => {
    duringResharding(fixture)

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
