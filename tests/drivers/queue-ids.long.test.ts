/** On SQL servers, the ids of a queue's deduplication window are deleted as fast as batches add them. */
import { createConnection } from 'mysql2/promise'
import { Client } from 'pg'
import { describe, expect, it } from 'vitest'
import { mariadb } from '../../src/api/drivers/mariadb.ts'
import { postgres } from '../../src/api/drivers/postgres.ts'
import { queue } from '../../src/api/messaging.ts'
import { engineSuiteWith, mariadbServer, postgresServer } from '../../src/api/testing/engines.ts'
import { holdfast } from '../../src/index.ts'
import { eventRecorder } from '../../src/testing/event-recorder.ts'

const engineSuite = engineSuiteWith(describe)
const counting = 'select count(*) as ids from holdfast_queue_seen'

const engines = [
  {
    engine: 'postgres',
    start: postgresServer,
    driver: postgres,
    async count(url) {
      const client = new Client(url)
      await client.connect()
      return (await client.query(counting).finally(() => client.end())).rows[0].ids
    },
  },
  {
    engine: 'mariadb',
    start: mariadbServer,
    driver: mariadb,
    async count(url) {
      const client = await createConnection(url)
      return (await client.query(counting).finally(() => client.end()))[0][0].ids
    },
  },
]

const batch = (name) =>
  Array.from({ length: 500 }, (_, payload) => ({ payload, id: `${name} ${payload}` }))

for (const { engine, start, driver, count } of engines) {
  engineSuite(engine, `remembered ids in ${engine}`, () => {
    it('deletes the expired ones, and keeps the others', async () => {
      await using server = await start()
      const node = holdfast({ namespace: 'test', otherwise: driver(server.url) })
      try {
        const kept = queue(node, 'kept')
        const brief = queue(node, 'brief', { retainMs: 0 })
        await kept.sendAll(batch('kept'))
        for (let round = 0; round < 4; round++) await brief.sendAll(batch(round))
        expect(Number(await count(server.url))).toBeLessThanOrEqual(1_000)
        await kept.sendAll(batch('kept'))
        expect(await kept.stats()).toMatchObject({ waiting: 500 })
        expect(await brief.stats()).toMatchObject({ waiting: 2_000 })
      } finally {
        await node.stop()
      }
    }, 120_000)
  })
}

engineSuite('postgres', 'a deletion of ids that fails', () => {
  it('is reported, and the messages are stored', async () => {
    await using server = await postgresServer()
    const { events, observer } = eventRecorder()
    const otherwise = postgres(server.url)
    const node = holdfast({ namespace: 'test', otherwise, observe: [observer] })
    const client = new Client(server.url)
    await client.connect()
    try {
      const rows = queue(node, 'rows')
      await rows.sendAll(batch('first'))
      await client.query(`
        create function refuse() returns trigger language plpgsql as $$ begin
          if current_query() like '%ctid%' then raise 'no deletions today'; end if;
          return null;
        end $$;
        create trigger refuse before delete on holdfast_queue_seen execute function refuse()`)
      await rows.sendAll(batch('second'))
      await client.query('drop trigger refuse on holdfast_queue_seen')
      await rows.sendAll(batch('third'))
      const task = 'the deletion of expired message ids'
      expect(events.filter((event) => event.task === task)).toMatchObject([
        { name: 'backgroundFailed' },
        { name: 'backgroundRecovered' },
      ])
      expect(await rows.stats()).toMatchObject({ waiting: 1_500 })
    } finally {
      await client.end()
      await node.stop()
    }
  }, 120_000)
})
