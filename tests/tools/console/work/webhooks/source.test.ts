import { expect, it } from 'vitest'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { webhook } from '../../../../../src/features/messaging/webhook/webhook.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { openWebhookSource } from '../../../../../src/tools/console/work/webhooks/source.ts'

it(
  'lists webhooks with their attempts, keeps the path among the values, and retries, hastens and discards',
  withNode(
    async ({ node, world, another }) => {
      let status = 503
      world.resolves('partner.example', 'A', { records: ['93.184.215.14'], ttlMs: 1_000 })
      world.receives('93.184.215.14:443', () => ({ status }))
      const shipped = webhook(node, 'shipped', { secrets: [`whsec_${'A'.repeat(32)}`] })
      const send = (id: string) =>
        shipped.send({ id }, { to: 'https://partner.example/hooks/t0ken', id })
      const pass = (ms: number) => sleep(node.runtime.timers, ms)
      await node.start()
      await send('waits')
      await pass(7_000)
      status = 410
      await Promise.all([send('gone'), send('junk')])
      await pass(100)

      const source = await openWebhookSource(another())
      expect((await source.names())[0]?.counts).toEqual({
        abandoned: 0,
        'given-up': 2,
        waiting: 1,
        delivered: 0,
        discarded: 0,
      })
      const { values, ...waits } = (await source.show('shipped', 'waits')) ?? {}
      const error = 'the receiver answered 503'
      expect(waits).toMatchObject({
        error,
        attemptList: [
          { attempt: 1, error },
          { attempt: 2, error },
        ],
      })
      expect([
        JSON.stringify(waits).includes('t0ken'),
        JSON.stringify(values).includes('t0ken'),
      ]).toEqual([false, true])

      status = 204
      expect(await source.act('shipped', 'discard', { ids: ['junk', 'waits'] })).toMatchObject({
        applied: 1,
        skipped: 1,
      })
      await source.act('shipped', 'retry', { filter: { status: 'given-up' } })
      await source.act('shipped', 'run-now', { ids: ['waits'] })
      await pass(1_000)
      const { entries } = await source.list('shipped', { status: 'delivered', limit: 10 })
      expect(entries.map(({ id }) => id).sort()).toEqual(['gone', 'waits'])
      expect(await source.find('junk')).toEqual([])

      expect((await source.act('shipped', 'discard', { ids: ['waits'] })).applied).toBe(1)
      const tombstone = await (await node.port('records')).get('decision', 'webhook/shipped/waits')
      expect(tombstone?.value).not.toMatch(/t0ken|waits|answered/)
      expect(await shipped.find('waits')).toMatchObject({ status: 'delivered' })
      await expect(send('waits')).rejects.toThrow('was discarded')
    },
    { observe: [] },
  ),
)
