import { describe, expect, it } from 'vitest'
import { sleep } from '../../../src/api/runtime.ts'
import { sqlite } from '../../../src/drivers/sqlite/driver.ts'
import { withNode } from '../../../src/testing/with-node.ts'
import { conforms } from '../../scenarios/conforms.sim.ts'
import { userDatabase } from '../../scenarios/user-database.sim.ts'

describe('the database of a file', () => {
  conforms(() => sqlite('/database.db'), 'database')
})

describe("the user's own connection", () => {
  conforms(() => sqlite(userDatabase() as never), 'database')

  it('is not touched while a transaction of the user is open on it', async () => {
    const connection = userDatabase('CREATE TABLE noted (text TEXT)')
    const body = withNode(
      async ({ node }) => {
        const database = await node.port('database')
        connection.exec('BEGIN')
        connection.exec("INSERT INTO noted VALUES ('not yet')")
        const reading = database.run({ text: 'SELECT text FROM noted', values: [] })
        await sleep(node.runtime.timers, 100)
        connection.exec('ROLLBACK')
        expect((await reading).rows).toEqual([])
        connection.exec('BEGIN')
        const waiting = database.run({ text: 'SELECT text FROM noted', values: [] })
        await expect(waiting).rejects.toMatchObject({ code: 'busy' })
        connection.exec('ROLLBACK')
      },
      { database: sqlite(connection as never) },
    )
    await body()
  })
})
