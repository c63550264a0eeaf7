/** A failover that loses commits gives their sequence numbers to new messages, while the relay may still be sending the old ones. */
import { expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { outbox } from '../../../../src/features/messaging/outbox/outbox.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { withDatabase } from './fixture.ts'

it.each(['queue', 'service'])('OB-1: a message with a reused number reaches its %s', (kind) =>
  withDatabase(async ({ node, database }) => {
    const pass = (ms: number) => sleep(node.runtime.timers, ms)
    const payloads = []
    const validate = (value) => pass(1_000).then(() => ({ value }))
    const orders = queue(node, 'orders', {
      schema: { '~standard': { version: 1, vendor: 'test', validate } },
    })
    orders.consume((payload) => void payloads.push(payload), { concurrency: 1 })
    const service = {
      addressOf: () => 'points',
      async send(_, { input }) {
        await pass(1_000)
        payloads.push(input)
        return { status: 'done' }
      },
    }
    const mail = outbox(node, 'mail', { to: service })
    const to = kind === 'queue' ? orders : service
    await node.start()
    database.transact((tx) => mail.send(tx, to, 'lost'))
    await pass(500)
    database.exec('DELETE FROM holdfast_outbox; DELETE FROM sqlite_sequence')
    database.transact((tx) => mail.send(tx, to, 'new'))
    await pass(20_000)
    expect(payloads).toEqual(['lost', 'new'])
  })(),
)
