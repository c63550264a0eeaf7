/** Express: a login, and orders that are limited and take effect once. A real login checks a password. */
import express from 'express'
import { deadline, health, idempotent, limited, problems, withSession } from 'holdfast/express'
import { charges, checkoutLimit, logins, node, port, sell } from './shop.mjs'

const userOf = (req) => req.holdfast.session.require().userId
const app = express()
app.use(health(node), deadline({ timeoutMs: 30_000 }), withSession(logins), express.json())
app.post('/login', async (req, res) => {
  res.json(await req.holdfast.session.create({ userId: 'ann' }))
})
app.post('/orders', limited(checkoutLimit, userOf), idempotent(charges), async (req, res) => {
  res.status(201).json(await sell(req.holdfast.requestId))
})
app.use(problems())

await node.start()
const server = app.listen(port, '127.0.0.1', () =>
  console.log(`http://127.0.0.1:${server.address().port}`),
)
process.once('SIGTERM', () => server.close(() => node.stop()))
