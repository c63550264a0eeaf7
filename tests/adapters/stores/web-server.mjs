/** One process of an application with sessions on Express and Fastify, a cache and Socket.IO. It sends its ports to its parent. */
import { once } from 'node:events'
import fastifyCookie from '@fastify/cookie'
import fastifySession from '@fastify/session'
import { createCache } from 'cache-manager'
import express from 'express'
import session from 'express-session'
import fastify from 'fastify'
import {
  expressSessionStore,
  fastifySessionStore,
  keyvStore,
  socketIoAdapter,
} from 'holdfast/stores'
import { Keyv } from 'keyv'
import { Server } from 'socket.io'
import { connect } from '../../features/jobs/workflow/engines.mjs'

const { node } = await connect(process.argv[2], process.argv[3])
const secret = 's'.repeat(32)
const cache = createCache({ stores: [new Keyv({ store: keyvStore(node, 'pages') })] })
const call = (target, method) =>
  new Promise((resolve, reject) => target[method]((error) => (error ? reject(error) : resolve())))

const routes = {
  async login(request) {
    await call(request.session, 'regenerate')
    request.session.user = request.query.user
  },
  me: (request) => request.session.user,
  logout: (request) => call(request.session, 'destroy'),
  clear: (request) => call(request.sessionStore, 'clear'),
  async slow(request) {
    process.send('waiting')
    await once(process, 'message')
    request.session.user = 'late'
  },
  servers: (request) => io.of(request.query.namespace).adapter.serverCount(),
  async close(request) {
    const namespace = io.of(request.query.namespace)
    const before = namespace.fetchSockets()
    void namespace.adapter.close()
    const found = await Promise.allSettled([
      before,
      namespace.fetchSockets(),
      namespace.fetchSockets(),
    ])
    namespace.emit('said', 'closed')
    return found.map(({ value }) => value?.length)
  },
  cached: (request) => cache.wrap(request.query.key, () => process.pid, 600_000),
}
const answer = async (request) => ({ result: await routes[request.params.route](request) })

const store = expressSessionStore(node, 'express')
const http = express()
  .use(session({ store, secret, resave: false, saveUninitialized: false }))
  .get('/:route', async (request, response) => response.json(await answer(request)))
  .listen(0, '127.0.0.1')
await once(http, 'listening')

const app = fastify()
await app.register(fastifyCookie).register(fastifySession, {
  store: fastifySessionStore(node, 'fastify'),
  secret,
  cookie: { secure: false, maxAge: 600_000 },
})
await app.get('/:route', answer).listen({ port: 0, host: '127.0.0.1' })

const io = new Server(http, { adapter: socketIoAdapter(node, 'chat') })
io.on('connection', (socket) => {
  socket.join(socket.handshake.auth.room)
  socket.on('say', (room, value) => io.to(room).emit('said', value))
  socket.on('leave', (room) => {
    io.to(room).emit('said', 'bye')
    socket.leave(room)
  })
  socket.on('count', (reply) => io.fetchSockets().then((all) => reply(all.length), reply))
  socket.on('poll', (room, reply) =>
    io.to(room).timeout(30_000).emitWithAck('vote').then(reply, reply),
  )
})

await node.start()
process.on('disconnect', () => process.exit())
process.send({ express: http.address().port, fastify: app.server.address().port })
