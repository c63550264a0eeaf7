import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { Hono } from 'hono'
import { Server } from 'socket.io'
import { deadline, health, limited, traced } from '../../../../src/api/hono.ts'
import { limiter, tokenBucket } from '../../../../src/api/resilience.ts'
import { socketIoAdapter } from '../../../../src/api/stores.ts'
import { check, eventually, names } from '../../harness/checks.ts'
import { request } from '../../harness/scene.ts'
import { probe } from '../../probe.ts'

const shared = { name: 'framework adapters', engines: ['redis'] } as const
/** `ready` has no argument. */
const operation = new AsyncLocalStorage<string>()

/** Sends notes from one server to another, and returns what the listener saw. */
async function exchangeNotes(scene, afterwards = async (_sender) => {}) {
  const [sender, receiver] = await request.run('a start', () =>
    Promise.all([scene.start(), scene.start()]),
  )
  const ids = names('note', 20)
  const notes = []
  receiver.feature.on('note', (id) => {
    notes.push({ id, seen: request.getStore() })
    request.enterWith(id)
  })
  for (const id of ids) request.run(id, () => sender.feature.serverSideEmit('note', id))
  await afterwards(sender)
  await eventually(() => notes.length === ids.length, 'a message was lost')
  return { ids, notes }
}

export const probes = [
  probe({
    ...shared,
    covers: ['health', 'traced'],
    exempt: { 'order/every method': 'These are the methods of Hono.' },
    callback: 'caller',
    define({ node, version, callback, observe }) {
      const rate = tokenBucket({ count: 10_000 * version, everyMs: 1_000 })
      const ready = () => callback(operation.getStore()).then(() => true)
      return new Hono()
        .use(traced(node), health(node, { ready }), deadline({ timeoutMs: 60_000 }))
        .use(limited(limiter(node, 'api', { rate, outage: 'allow' }), () => 'all'))
        .get('/:id', (context) => {
          observe(context.req.param('id'))
          return context.text('done')
        })
    },
    async run(app, { id }) {
      const [page, readiness] = await Promise.all([
        app.request(`/${id}`),
        operation.run(id, () => app.request('/readyz')),
      ])
      assert.equal(await page.text(), 'done')
      // A check that takes over a second fails.
      assert([200, 503].includes(readiness.status))
    },
  }),
  probe({
    ...shared,
    variant: 'Socket.IO',
    covers: ['socketIoAdapter'],
    hasBackgroundWork: true,
    define: ({ node }) => new Server({ adapter: socketIoAdapter(node, 'chat') }),
    async run(io, { key, id }) {
      io.to(key).emit('message', id)
      assert.deepEqual(await io.in(key).timeout(60_000).fetchSockets(), [])
    },
    waits: {
      'fetchSockets: timeoutMs': (io, _, { timeoutMs }) => io.timeout(timeoutMs).fetchSockets(),
    },
    cases: {
      async 'context/listener'(scene) {
        const foreign = (await exchangeNotes(scene)).notes.filter(({ seen }) => seen !== undefined)
        check(foreign.length === 0, `a listener saw another context: ${JSON.stringify(foreign[0])}`)
      },
      async 'shutdown/unsent'(scene) {
        await exchangeNotes(scene, ({ node }) => node.stop({ drainMs: 120_000 }))
      },
      async 'order/messages'(scene) {
        const { ids, notes } = await exchangeNotes(scene)
        check(
          notes.every(({ id }, at) => id === ids[at]),
          'a message overtook another',
        )
      },
    },
  }),
]
