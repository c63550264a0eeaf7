/** Read-write splitting on the streaming replicas of Postgres. */
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, it } from 'vitest'
import { readWriteSplit } from '../../../../src/api/data.ts'
import { cutter, engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import type { PgTransaction } from '../../../../src/drivers/postgres/database.ts'
import { databaseAt, eventually, fixture } from '../../recovery/replication/fixture.ts'
import { expectSplitting } from './split-cases.ts'

async function look(tx: PgTransaction): Promise<unknown[]> {
  const { rows } = await tx.query('SELECT inet_server_port(), count(*)::integer FROM orders')
  return Object.values(rows[0] ?? {})
}

engineSuiteWith(describe, { controlled: true })('postgres', 'read-write splitting', () => {
  it('RW-1, RW-2, RW-3, RW-5: positions, lag and failures, as an ordinary user', async () => {
    const { node, server, sql } = await fixture()
    await sql(
      'a',
      'CREATE USER shop; GRANT ALL ON orders TO shop; GRANT ALL ON SCHEMA public TO shop',
    )
    const as = (name: string) => databaseAt(server(name).url.replace('postgres@', 'shop@'))
    await expectSplitting({
      node: node(),
      primary: as('a'),
      replica: as('b'),
      servers: [server('a'), server('b')],
      look,
      async replay(isOn) {
        await sql('b', `SELECT pg_wal_replay_${isOn ? 'resume' : 'pause'}()`)
        await eventually(() => sql('b', 'SELECT pg_get_wal_replay_pause_state()')).toEqual([
          isOn ? 'not paused' : 'paused',
        ])
      },
    })
  })

  it('RW-5: reads follow the weights, survive a killed replica, and go on while the primary is away', async () => {
    const { node, server, databases } = await fixture()
    await using link = await cutter(server('a').url)
    const { b, c } = databases()
    const options = {
      primary: databaseAt(link.url),
      replicas: [b, c],
      weights: [1, 9],
      lagMaxMs: 800,
    }
    const split = readWriteSplit(node(), 'orders', options)
    const [light, heavy] = [server('b').port, server('c').port]
    await eventually(async () => {
      const ports = (await Promise.all(Array.from({ length: 100 }, () => split.read(look)))).flat()
      return ports.includes(light) && ports.filter((port) => port === heavy).length > 80
    }).toBe(true)

    let isKilled = false
    async function killing(tx: PgTransaction) {
      if ((await look(tx))[0] === heavy) {
        isKilled = true
        await server('c').kill()
      }
      return look(tx)
    }
    while (!isKilled) expect(await split.read(killing)).not.toContain(heavy)
    link.cut()
    await sleep(options.lagMaxMs)
    await eventually(() => split.read(look)).toEqual([light, 0])
  })
})
