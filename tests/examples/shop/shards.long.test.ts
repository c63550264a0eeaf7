/** The shop with sharded orders: a shard moves while orders flow. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { promisify } from 'node:util'
import { afterEach, expect, it } from 'vitest'
import { customers } from './customers.ts'
import { projectFolder, shops, until } from './running-shop.ts'

const house = shops()
afterEach(house.close, 60_000)

it('OR-5: a shard is emptied while orders flow, and each order is in the book once', async () => {
  const shop = await house.startShop({ environment: { SHOP_ORDER_SHARDS: 'a,b,c' } })
  function ordersIn(shard: string): string[] {
    const file = new DatabaseSync(join(shop.dataFolder, `order-shard-${shard}.db`), {
      timeout: 30_000,
    })
    const rows = file.prepare('SELECT order_id FROM book').all()
    file.close()
    return rows.map((row) => row.order_id)
  }
  const crowd = customers(shop)
  await until('orders in c', () => ordersIn('c')[5])
  const reshard = join(projectFolder, 'build/shop/order/reshard.js')
  await promisify(execFile)(process.execPath, [reshard, shop.dataFolder, 'a,b'])
  const { length } = crowd.accepted
  await until('more orders', () => crowd.accepted[length + 10])
  await crowd.stop()
  for (const orderId of crowd.accepted) await shop.untilEnded(orderId)

  expect(ordersIn('c')).toEqual([])
  expect(['a', 'b'].flatMap(ordersIn).sort()).toEqual(crowd.accepted.toSorted())
  const audit = await until('an audit of all orders', async () => {
    const { body } = await shop.get('/api/invariants')
    return JSON.stringify(body).includes(`"${crowd.accepted.length} ended orders`)
      ? body
      : undefined
  })
  expect(audit).toMatchObject({ ok: true })
}, 600_000)
