/** The commit of a sender's transaction on Postgres notifies the relay by itself. */
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { outbox, outboxTables, queue } from '../../../../src/api/messaging.ts'
import { migrate } from '../../../../src/api/migrations.ts'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'
import { eventually, ownPostgres } from '../../../drivers/postgres/fixture.ts'

async function service({ server, pool }, options = {}) {
  const [handled, warnings, notifiers] = [[], [], []]
  const event = (name, fields) => name === 'serverSettingUnsafe' && warnings.push(fields.setting)
  const node = holdfast({
    namespace: 'shop',
    otherwise: postgres(pool, options),
    observe: [{ event }],
  })
  const [orders, mail] = [queue(node, 'orders'), outbox(node, 'mail')]
  orders.consume((order) => void handled.push(order), { concurrency: 1 })
  await node.start()
  const tx = new pg.Client(server.url)
  await tx.connect()
  onTestFinished(() => Promise.all([tx.end(), node.stop()]))
  tx.on(
    'notification',
    ({ processId, payload }) => payload === 'shop/mail' && notifiers.push(processId),
  )
  await tx.query('listen holdfast_database')

  /** Sends a message, runs the statements, and awaits the handler. @returns whether that transaction has notified. */
  async function notifies(...statements) {
    await tx.query('begin')
    await mail.send(tx, orders, 'order')
    for (const statement of statements) await tx.query(statement)
    await eventually(() => handled.splice(0)).toEqual(['order'])
    return notifiers.splice(0).includes(tx.processID)
  }
  return { notifies, warnings, send: (other) => mail.send(other, orders, 'other') }
}

engineSuiteWith(describe, { controlled: true })(
  'postgres',
  'the commit trigger of an outbox',
  () => {
    it('notifies at a commit, and lets a transaction be prepared', async () => {
      const own = await ownPostgres()
      const { notifies, send } = await service(own, { schema: 'work' })
      const earlier = await own.pool.connect()
      await earlier.query('begin')
      await send(earlier)
      expect(await notifies('COMMIT;')).toBe(true)
      expect(await notifies({ name: 'extended protocol', text: 'commit' })).toBe(true)
      const twoPhase = ["prepare transaction 'commit'", "commit prepared 'commit'"]
      expect(await notifies(...twoPhase)).toBe(false)
      expect(await notifies('set constraints all immediate', ...twoPhase)).toBe(false)
      earlier.release(true)
    })

    it('is not needed to start, and takes effect when the owner migrates', async () => {
      const own = await ownPostgres({ max_prepared_transactions: '0' })
      await migrate(postgres(own.pool), { tables: [] })
      for (const statement of outboxTables.postgres) await own.ask(statement)
      const { notifies, warnings } = await service(own, { migrate: false })
      expect(warnings).toContain('the migration outbox/commit-trigger')
      expect(await notifies('commit')).toBe(false)
      await migrate(postgres(own.pool), { tables: ['outbox'] })
      expect(await notifies('select 1; commit')).toBe(true)
    })
  },
)
