/** Fastify: a login, and orders that are limited and take effect once. A real login checks a password. */
import fastify from 'fastify'
import { deadline, health, idempotent, limited, problems, withSession } from 'holdfast/fastify'
import { charges, checkoutLimit, logins, node, port, sell } from './shop.mjs'

const userOf = (request) => request.holdfast.session.require().userId
const app = fastify()
app.setErrorHandler(problems())
app.addHook('onRequest', health(node))
app.addHook('onRequest', deadline({ timeoutMs: 30_000 }))
app.addHook('onRequest', withSession(logins))
app.post('/login', (request) => request.holdfast.session.create({ userId: 'ann' }))
const preHandler = [limited(checkoutLimit, userOf), idempotent(charges)]
app.post('/orders', { preHandler }, async (request, reply) =>
  reply.code(201).send(await sell(request.holdfast.requestId)),
)

await node.start()
console.log(await app.listen({ port, host: '127.0.0.1' }))
process.once('SIGTERM', () => app.close().then(() => node.stop()))
