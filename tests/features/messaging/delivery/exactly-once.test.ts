/**
 * The conditions of an effect that happens exactly once, read from docs/guides/messaging/delivery.md. Each case meets one fault
 * twice: with its condition kept there is one effect, and with it violated there is what the guide says.
 */
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { inbox, outbox, queue } from '../../../../src/api/messaging.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'
import { type UserDatabase, userDatabase } from '../../../scenarios/user-database.sim.ts'

function shopOf({ node, another }: NodeFixture, database: UserDatabase) {
  // The queue remembers no ids, so that every repeat reaches the inbox.
  const orders = queue(node, 'orders', { retainMs: 0 })
  const billed = inbox(node, 'billing', { retainMs: 60_000 })
  const isFirst = (id: string) => billed.first(database, id)
  const bill = () => database.exec('INSERT INTO invoice VALUES (1)')
  let hasFailed = false
  return {
    node,
    another,
    database,
    orders,
    isFirst,
    bill,
    mail: outbox(node, 'mail'),
    mailed: [] as string[],
    billOnce: (id: string) => database.transact(() => isFirst(id) && bill()),
    send: (id = 'order-7') => orders.send('soap', { id }),
    passMs: (durationMs: number) => sleep(node.runtime.timers, durationMs),
    consume: (handle: (id: string) => unknown) =>
      orders.consume(async (_, { id }) => void (await handle(id)), { concurrency: 1 }),
    failOnce(): void {
      if (hasFailed) return
      hasFailed = true
      throw new Error('the process fails here')
    },
  }
}

type Case = (shop: ReturnType<typeof shopOf>, isKept: boolean) => Promise<unknown>

const cases: Readonly<Record<string, Case>> = {
  async 'The message is sent in the transaction that causes it'(shop, isKept) {
    shop.consume(shop.billOnce)
    async function order(): Promise<void> {
      shop.database.transact((tx) => isKept && shop.mail.send(tx, shop.orders, 'soap'))
      shop.failOnce()
      if (!isKept) await shop.send()
    }
    await expect(order()).rejects.toThrow('fails here')
  },
  async 'A sender that retries uses the same `id`'(shop, isKept) {
    shop.consume(shop.billOnce)
    await shop.send('order-7')
    await shop.send(isKept ? 'order-7' : 'order-7-again')
  },
  async 'The broker keeps what it has acknowledged'(shop, isKept) {
    // After a failover the consumer reads a copy that the message has not reached.
    const sender = shop.another(isKept ? {} : { queues: sqlite('/old-primary.db') })
    await queue(sender, 'orders').send('soap')
    await sender.stop()
    shop.consume(shop.billOnce)
  },
  'The handler returns after its commit'(shop, isKept) {
    async function work(id: string): Promise<void> {
      shop.failOnce()
      shop.billOnce(id)
    }
    shop.consume((id) => (isKept ? work(id) : void work(id).catch(() => {})))
    return shop.send()
  },
  'The handler records the `id` in an inbox'(shop, isKept) {
    shop.consume((id) => {
      if (isKept) shop.billOnce(id)
      else shop.bill()
      shop.failOnce()
    })
    return shop.send()
  },
  'It does so in the transaction of the effect'(shop, isKept) {
    shop.consume((id) => {
      if (!isKept && !shop.database.transact(() => shop.isFirst(id))) return
      shop.database.transact(() => {
        if (isKept && !shop.isFirst(id)) return
        shop.failOnce()
        shop.bill()
      })
    })
    return shop.send()
  },
  'The effect is in the database of the inbox'(shop, isKept) {
    shop.consume((id) =>
      shop.database.transact(() => {
        if (!shop.isFirst(id)) return
        if (isKept) shop.bill()
        else shop.mailed.push(id)
        shop.failOnce()
      }),
    )
    return shop.send()
  },
  async 'A repeat comes within `retainMs` of the inbox'(shop, isKept) {
    shop.consume(shop.billOnce)
    await shop.send()
    await shop.passMs(isKept ? 50_000 : 100_000)
    await shop.send()
  },
}

const guide = readFileSync(
  new URL('../../../../docs/guides/messaging/delivery.md', import.meta.url),
  'utf8',
)
const conditions = [...guide.matchAll(/^\| (.+) \| (lost|doubled)\b/gm)].map(
  ([, condition = '', outcome = '']) => [condition, outcome] as const,
)

test('EO-1: the guide lists the conditions that are tried here', () => {
  expect(conditions.map(([condition]) => condition)).toEqual(Object.keys(cases))
})

test.each(conditions)('EO-2: %s, or the effect is %s', async (condition, outcome) => {
  const outcomes: unknown[] = []
  for (const isKept of [true, false]) {
    const database = userDatabase('CREATE TABLE invoice (number)')
    async function run(fixture: NodeFixture): Promise<void> {
      const shop = shopOf(fixture, database)
      await shop.node.start()
      await cases[condition]?.(shop, isKept)
      await shop.passMs(10_000)
      const effects = database.prepare('SELECT * FROM invoice').all().length + shop.mailed.length
      outcomes.push(['lost', 'once', 'doubled'][effects])
    }
    await withNode(run, { database: sqlite(database as never), observe: [] })()
  }
  expect(outcomes).toEqual(['once', outcome])
})
