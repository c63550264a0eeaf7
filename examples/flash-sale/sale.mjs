/** The sale itself. MySQL decides who gets a unit, and Redis keeps the crowd away from MySQL. */
import { holdfast } from 'holdfast'
import { semaphore } from 'holdfast/coordination'
import { cache } from 'holdfast/data'
import { mysql } from 'holdfast/drivers/mysql'
import { redis } from 'holdfast/drivers/redis'
import { job } from 'holdfast/jobs'
import { limiter, tokenBucket } from 'holdfast/resilience'
import { transaction } from 'holdfast/transactions'
import { createPool } from 'mysql2/promise'

export const pool = createPool(process.env.MYSQL_URL)
const database = mysql(pool)
const fast = redis(process.env.REDIS_URL)
export const node = holdfast({
  namespace: 'flash-sale',
  otherwise: database,
  rates: fast,
  cache: fast,
  leases: fast,
})

const clicks = limiter(node, 'clicks', {
  rate: tokenBucket({ count: 5, everyMs: 1_000 }),
  outage: 'refuse',
})
const shelves = cache(node, 'shelves', { freshMs: 1_000, load: loadShelf })
const checkouts = semaphore(node, 'checkouts', { permits: 4 })
const ordering = transaction(node, 'order', { database })
export const expiry = job(node, 'expiry')

/** Returns the status of the buyer's order, `sold-out` or `too-fast`. It is safe to repeat. */
export async function buy(sku, buyer) {
  const { allowed } = await clicks.take(String(buyer))
  if (!allowed) return 'too-fast'
  if (await isTooLate(sku, buyer)) return 'sold-out'

  async function checkOut() {
    // The last unit may have gone while this buyer waited.
    if (await isTooLate(sku, buyer)) return 'sold-out'
    return ordering.run((tx) => placeOrder(tx, sku, buyer))
  }
  return checkouts.run(sku, checkOut, { waitMs: 5_000 })
}

async function placeOrder(tx, sku, buyer) {
  const [[stock]] = await tx.query('SELECT remaining FROM sale_stock WHERE sku = ? FOR UPDATE', [
    sku,
  ])
  const status = await statusOf(tx, sku, buyer)
  if (status !== undefined) return status
  if (!stock?.remaining) return 'sold-out'

  await tx.query('UPDATE sale_stock SET remaining = remaining - 1 WHERE sku = ?', [sku])
  await tx.query(`INSERT INTO sale_orders VALUES (?, ?, 'unpaid')`, [sku, buyer])
  await expiry.beginIn(tx, { sku, buyer }, { id: `${sku}/${buyer}`, delayMs: 15 * 60_000 })
  return 'unpaid'
}

async function statusOf(client, sku, buyer) {
  const select = 'SELECT status FROM sale_orders WHERE sku = ? AND buyer = ?'
  const [[order]] = await client.query(select, [sku, buyer])
  return order?.status
}

async function isTooLate(sku, buyer) {
  const { isEmpty, buyers } = await shelves.get(sku)
  // A buyer whose response was lost asks again, and must learn of the order.
  return isEmpty && !buyers.includes(buyer)
}

async function loadShelf(sku) {
  const [[stock]] = await pool.query('SELECT remaining FROM sale_stock WHERE sku = ?', [sku])
  if (stock?.remaining > 0) return { isEmpty: false, buyers: [] }
  const [orders] = await pool.query('SELECT buyer FROM sale_orders WHERE sku = ?', [sku])
  return { isEmpty: true, buyers: orders.map(({ buyer }) => buyer) }
}

/** Returns `paid` if the payment counts. Otherwise refund it. It is safe to repeat. */
export async function pay(sku, buyer) {
  await pool.query(
    `UPDATE sale_orders SET status = 'paid' WHERE sku = ? AND buyer = ? AND status = 'unpaid'`,
    [sku, buyer],
  )
  return (await statusOf(pool, sku, buyer)) ?? 'no-order'
}

/** One statement ends the order and returns its unit, so a job that runs twice returns it once. */
export async function expire({ sku, buyer }) {
  await pool.query(
    `UPDATE sale_stock JOIN sale_orders USING (sku)
     SET status = 'expired', remaining = remaining + 1
     WHERE sku = ? AND buyer = ? AND status = 'unpaid'`,
    [sku, buyer],
  )
}
