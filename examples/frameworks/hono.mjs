/** Hono: a login, and orders that are limited and take effect once. A real login checks a password. */
import { serve } from '@hono/node-server'
import { deadline, health, idempotent, limited, problems, withSession } from 'holdfast/hono'
import { Hono } from 'hono'
import { charges, checkoutLimit, logins, node, port, sell } from './shop.mjs'

const userOf = (c) => c.get('session').require().userId
const app = new Hono()
app.use(problems(), health(node), deadline({ timeoutMs: 30_000 }), withSession(logins))
app.post('/login', async (c) => c.json(await c.get('session').create({ userId: 'ann' })))
app.post('/orders', limited(checkoutLimit, userOf), idempotent(charges), async (c) =>
  c.json(await sell(c.get('requestId')), 201),
)

await node.start()
const server = serve({ fetch: app.fetch, port, hostname: '127.0.0.1' }, (address) =>
  console.log(`http://127.0.0.1:${address.port}`),
)
process.once('SIGTERM', () => server.close(() => node.stop()))
