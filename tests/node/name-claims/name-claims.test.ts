import { expect, it } from 'vitest'
import { gaplessSequence } from '../../../src/features/coordination/ids/gapless-sequence.ts'
import { auditLog } from '../../../src/features/events/audit-log/audit-log.ts'
import { inbox } from '../../../src/features/messaging/inbox/inbox.ts'
import { outbox } from '../../../src/features/messaging/outbox/outbox.ts'
import { participant } from '../../../src/features/transactions/participant/node-participant.ts'
import { withNode } from '../../../src/testing/with-node.ts'

for (const feature of [outbox, inbox, auditLog, gaplessSequence, participant]) {
  it(
    `${feature.name}: the first namespace keeps an ambiguous name, and the second is refused`,
    withNode(async ({ another }) => {
      async function start(namespace: string, name: string): Promise<void> {
        await using node = another({ namespace, observe: [], secrets: [namespace.padEnd(32, '!')] })
        feature(node, name, (feature === inbox ? { retainMs: 60_000 } : {}) as never)
        await node.start()
      }
      await start('shop', 'eu/mail')
      await start('shop/eu', 'post')
      await expect(start('shop/eu', 'mail')).rejects.toMatchObject({
        code: 'configuration',
        details: { otherNamespace: 'shop', otherName: 'eu/mail' },
      })
      await expect(start('shop', 'eu/post')).rejects.toThrow('"post" of the namespace "shop/eu"')
      await start('shop', 'eu/mail')
    }),
  )
}

it(
  'a name that release 0.3 has used stays with its namespace',
  withNode(async ({ another }) => {
    const [shop, eu] = ['shop', 'shop/eu'].map((namespace) => another({ namespace, observe: [] }))
    const records = await shop.port('records')
    const key = 'outbox/7/shop/eu/mail'
    await records.put({ space: 'joined-names', key, expected: 'absent', value: 'true' })
    outbox(shop, 'eu/mail')
    outbox(eu, 'mail')
    await expect(shop.start()).rejects.toThrow('would share its data')
    await eu.start()
  }),
)
