import { describe, expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { outbox } from '../../../../src/features/messaging/outbox/outbox.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'
import { received, withDatabase } from './fixture.ts'

describe('the election of a relay', () => {
  it(
    'OB-1: nodes with different databases each relay their own',
    withDatabase(async ({ node, another, database }) => {
      const second = userDatabase()
      const other = another({ database: sqlite(second as never) })
      const { payloads } = received(node)
      for (const [sender, connection, payload] of [
        [node, database, 'first'],
        [other, second, 'second'],
      ] as const) {
        const [mail, orders] = [outbox(sender, 'mail'), queue(sender, 'orders')]
        await sender.start()
        await sleep(node.runtime.timers, 200)
        connection.transact((tx) => mail.send(tx, orders, payload))
      }
      await sleep(node.runtime.timers, 200)
      await other.stop()
      expect(payloads).toEqual(['first', 'second'])
    }),
  )
})
