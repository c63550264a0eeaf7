import { expect, it } from 'vitest'
import { sqlite } from '../../../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { outbox } from '../../../../../src/features/messaging/outbox/outbox.ts'
import { outboxTables } from '../../../../../src/features/messaging/outbox/outbox-table.ts'
import { queue } from '../../../../../src/features/messaging/queue/queue.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { openOutboxSource } from '../../../../../src/tools/console/work/outboxes/source.ts'
import { userDatabase } from '../../../../scenarios/user-database.sim.ts'

const database = userDatabase()

it(
  'shows backlog, age, stuck rows and dead letters, and creates no table',
  withNode(
    async ({ node, another }) => {
      const source = await openOutboxSource(another())
      expect(await source.names()).toEqual([])
      expect(
        database.prepare("SELECT name FROM sqlite_master WHERE name LIKE 'holdfast%'").all(),
      ).toEqual([])

      for (const statement of outboxTables.sqlite ?? []) database.prepare(statement).run()
      const [mail, orders] = [outbox(node, 'mail'), queue(node, 'orders')]
      const send = (id: string) => database.transact((tx) => mail.send(tx, orders, { id }, { id }))
      for (const id of ['old', 'again', 'junk']) send(id)
      await sleep(node.runtime.timers, 90_000)
      send('new')
      database
        .prepare(
          "UPDATE holdfast_outbox SET outbox = 'test/mail.dead', reason = 'too large' WHERE id IN ('again', 'junk')",
        )
        .run()
      expect(await source.names()).toMatchObject([
        {
          name: 'mail',
          counts: { waiting: 1, stuck: 1, dead: 2 },
          facts: [{ durationMs: expect.closeTo(90_000, -3) }, { label: 'Relay', text: 'none' }],
        },
      ])
      expect(await source.find('old')).toMatchObject([
        { status: 'stuck', summary: 'to queue/orders' },
      ])
      expect(await source.show('mail', 'again')).toMatchObject({
        error: 'too large',
        values: [{ value: { json: { id: 'again' } } }, {}],
      })

      expect(await source.act('mail', 'discard', { ids: ['junk', 'old'] })).toMatchObject({
        applied: 1,
        skipped: 1,
      })
      expect(await source.act('mail', 'retry', { filter: { status: 'dead' } })).toMatchObject({
        applied: 1,
      })
      await node.start()
      await sleep(node.runtime.timers, 31_000)
      expect((await orders.stats()).waiting).toBe(3)
      expect(await source.names()).toMatchObject([
        { counts: { waiting: 0, stuck: 0, dead: 0 }, facts: [{ text: 'running' }] },
      ])
    },
    { database: sqlite(database as never) },
  ),
)
