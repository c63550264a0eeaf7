/** Flash sale: 100 buyers, 10 phones, two servers. Unpaid orders return their stock. Needs MySQL, Redis, mysql2 and ioredis. */
// It starts the installed servers, unless MYSQL_URL and REDIS_URL name yours.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { mysqlServer, redisServer } from 'holdfast/testing/engines'
import { tables } from './schema.mjs'

process.env.MYSQL_URL ??= (await mysqlServer()).url
process.env.REDIS_URL ??= (await redisServer()).url
const { expiry, node, pool } = await import('./sale.mjs')

const sku = `phone-${Date.now()}`
for (const table of tables) await pool.query(table)
await pool.query('INSERT INTO sale_stock VALUES (?, 10)', [sku])

async function startServer() {
  const child = fork(new URL('server.mjs', import.meta.url), { env: { ...process.env, PORT: '0' } })
  child.once('exit', (code) => code && process.exit(code))
  const [port] = await once(child, 'message')
  return {
    async post(action, buyer) {
      const url = `http://127.0.0.1:${port}/${action}/${sku}/${buyer}`
      for (let attempt = 0; attempt < 30; attempt++) {
        const response = await fetch(url, { method: 'POST' })
        const result = await response.text()
        if (response.ok) return result
        await sleep(1_000)
      }
      throw new Error(`${url} keeps failing`)
    },
    kill: () => child.kill('SIGKILL') && once(child, 'exit'),
  }
}

/** Every buyer clicks once on each server, all at the same moment. Returns those who got an order. */
async function rush(firstBuyer, count, servers) {
  const buyers = Array.from({ length: count }, (_, index) => firstBuyer + index)
  const click = (buyer) => Promise.all(servers.map((server) => server.post('buy', buyer)))
  const results = await Promise.all(buyers.map(click))
  return buyers.filter((_, index) => results[index].includes('unpaid'))
}

async function report(what) {
  const [[stock]] = await pool.query('SELECT remaining FROM sale_stock WHERE sku = ?', [sku])
  const [orders] = await pool.query(
    'SELECT status, COUNT(*) AS count FROM sale_orders WHERE sku = ? GROUP BY status ORDER BY status',
    [sku],
  )
  const counts = orders.map(({ status, count }) => `${count} ${status}`).join(', ')
  console.log(`${what}\n  in stock: ${stock.remaining}; orders: ${counts}`)
}

/** Stands for the 15 minutes that a buyer has to pay. */
async function passDeadline(buyer) {
  await expiry.reschedule(`${sku}/${buyer}`, { delayMs: 0 })
  await expiry.wait(`${sku}/${buyer}`)
}

const [first, second] = await Promise.all([startServer(), startServer()])
const winners = await rush(1, 100, [first, second])
await report(`100 buyers click twice, and ${winners.length} get an order.`)

await sleep(1_100) // until the cache knows that the shelf is empty
const repeated = await second.post('buy', winners[0])
await report(`One of them asks again, and gets the same order: ${repeated}.`)

for (const buyer of winners.slice(0, 7)) await first.post('pay', buyer)
await first.kill()
await Promise.all(winners.map(passDeadline))
await report('Seven pay, a server is killed, and the deadline passes.')
await report(`A late payment must be refunded: ${await second.post('pay', winners[9])}.`)

await sleep(1_100) // until the cache has forgotten it
const lucky = await rush(101, 20, [second])
await report(`20 more buyers come, and ${lucky.length} get an order.`)

console.log('\nNotice: only MySQL counts the stock, so no second number can drift from it.')
await second.kill()
await node.stop()
await pool.end()
