/** Frames of 4,096 bytes, which amqplib asks for up to 0.10.5. RabbitMQ 4.1 and newer need twice that. */
import { connect } from 'amqplib'
import { describe, expect, onTestFinished, test } from 'vitest'
import { rabbitmq } from '../../../src/api/drivers/rabbitmq.ts'
import { queue } from '../../../src/api/messaging.ts'
import { engineSuiteWith, rabbitmqServer } from '../../../src/api/testing/engines.ts'
import { holdfast } from '../../../src/index.ts'
import { patience, quickly } from './fixture.ts'

engineSuiteWith(describe, { controlled: true })(
  'rabbitmq',
  'a connection with small frames',
  () => {
    test('carries headers and dead letters, and refuses only what cannot fit', async () => {
      await using server = await rabbitmqServer()
      const connectWith = (frameMax: number) => (heartbeat: number) =>
        connect(`${server.url}?heartbeat=${heartbeat}&frameMax=${frameMax}`)
      const frameMax = await connectWith(4_096)(5).then(
        (connection) => connection.close().then(() => 4_096),
        () => 8_192,
      )
      const open = (target: Parameters<typeof rabbitmq>[0]) => {
        const node = holdfast({ namespace: 'shop', queues: rabbitmq(target), observe: [] })
        onTestFinished(() => node.stop())
        return { node, orders: queue(node, 'orders'), mails: queue(node, 'mails') }
      }
      const small = open(connectWith(frameMax))
      const received: unknown[] = []
      small.mails.consume((_, { headers }) => void received.push(headers))
      const fail = (): never => {
        throw new Error('the charge failed', { cause: new Error('é\n'.repeat(3_000)) })
      }
      small.orders.consume(fail, { attemptsMax: 2, backoff: quickly })
      await small.node.start()

      const headers = { note: 'x'.repeat(frameMax / 2 - 50) }
      await small.orders.send(1, { headers })
      await expect.poll(async () => (await small.orders.stats()).dead, patience).toBe(1)
      const large = { note: 'é'.repeat(7_000) }
      await expect(small.mails.send(2, { headers: large })).rejects.toMatchObject({
        outcome: 'invalid',
        message: expect.stringContaining('frameMax'),
      })
      await small.mails.send(3, { headers })
      await open(server.url).mails.send(4, { headers: large })
      await expect.poll(() => received, patience).toMatchObject([headers, large])
      await small.node.stop()
    })
  },
)
