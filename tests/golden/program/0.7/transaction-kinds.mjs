/** Tags, discarded work and the responses of routes. See `../store-kinds.mjs` for the form. */
import { createServer } from 'node:http'
import { idempotent, problems } from 'holdfast/hono'
import { webhook } from 'holdfast/messaging'
import { idempotency, saga, tcc } from 'holdfast/transactions'
import { Hono } from 'hono'
import { decadesMs, text } from '../0.3/shared.mjs'
import { gate, until } from '../waiting.mjs'
import { codeOf, consoleOf, within, withoutDue } from './shared.mjs'

const forSagas = { needs: ['records'], not: withoutDue }
const forCommits = { needs: ['records'], not: ['redis', ...withoutDue] }

/** A kind with an ended, a discarded and a running transaction. `define(node, work)` returns one that calls `work(id)`. */
const tagged = (name, define) => ({
  expected: {
    found: ['ended', 'running'].map((id) => ({ id, tags: { order: name, note: text } })),
    running: 'committed',
    discarded: 'id-reused',
  },
  define({ node, mode }) {
    const [running, operator] = [gate(mode), consoleOf(node)]
    const pay = define(node, (id) => (id === 'running' ? running.pass() : mode))
    const tags = { order: name, note: text }
    const find = async (id) => (await operator.get('find', { id })).entries
    return {
      async write() {
        await pay.run('ended', { id: 'ended', tags })
        await pay.run('discarded', { id: 'discarded' })
        const { kind } = (await find(name))[0]
        await operator.act({ kind, name, action: 'discard', ids: ['discarded'] })
        await pay.begin('running', { id: 'running', tags }).then(running.reached)
      },
      read: async () => ({
        found: (await find(`order=${name}`))
          .map(({ id, tags }) => ({ id, tags }))
          .sort((one, other) => one.id.localeCompare(other.id)),
        running: (await pay.wait('running')).status,
        discarded: await codeOf(pay.run('discarded', { id: 'discarded' })),
      }),
    }
  },
})

/** A route with idempotency keys, without a socket. @returns a function that posts to it. */
function routeOf(node, name, handle) {
  const keys = idempotency(node, name, { ttlMs: 3_000, retainMs: decadesMs })
  const app = new Hono().use(problems()).post('/orders', idempotent(keys), handle)
  return (headers) => app.request('/orders', { method: 'POST', headers })
}

export const kinds = {
  'tagged and discarded sagas': {
    ...forSagas,
    ...tagged('tagged-saga', (node, run) =>
      saga(node, 'tagged-saga', { ttlMs: 5_000 }).step('pay', {
        run,
        pivot: true,
        timeoutMs: 600_000,
      }),
    ),
  },
  'tagged and discarded TCC': {
    ...forCommits,
    ...tagged('tagged-tcc', (node, confirm) =>
      tcc(node, 'tagged-tcc', { ttlMs: 5_000 }).step('pay', { try() {}, confirm, cancel() {} }),
    ),
  },
  'discarded webhooks': {
    needs: ['records', 'queues'],
    expected: { status: 'delivered', values: [], again: 'id-reused' },
    async define({ newNode }) {
      const server = createServer((_, response) => response.writeHead(204).end())
      await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
      const host = `127.0.0.1:${server.address().port}`
      const node = newNode({ namespace: 'discarding' })
      const secrets = [`whsec_${btoa('only for the golden stores')}`]
      const shipped = webhook(node, 'shipped', { secrets, allow: [host] })
      const [operator, target] = [consoleOf(node), { kind: 'webhook', name: 'shipped' }]
      const send = () => shipped.send({ text }, { to: `http://${host}/hooks`, id: 'sent' })
      return {
        async write() {
          await send()
          await until(async () => (await shipped.find('sent')).status === 'delivered')
          await operator.act({ ...target, action: 'discard', ids: ['sent'] })
        },
        read: async () => ({
          status: (await shipped.find('sent')).status,
          values: (await operator.get('show', { ...target, id: 'sent' })).values,
          again: await codeOf(send()),
        }),
      }
    },
  },
  'responses of routes with the digest of their sender': {
    ...forSagas,
    expected: { otherSender: 422, replayed: { by: 'write' } },
    define({ node, mode }) {
      const post = routeOf(node, 'sent-by', (c) => c.json({ by: mode }, 201))
      const postAs = (user) => post({ 'idempotency-key': 'order-1', 'x-shop-token': user })
      return {
        write: async () => void (await postAs('ann')),
        read: async () => ({
          otherSender: (await postAs('bob')).status,
          replayed: await (await postAs('ann')).json(),
        }),
      }
    },
  },
  'responses of routes that were committed with their effect': {
    needs: ['database'],
    expected: { status: 201, location: '/orders/write', body: { by: 'write', text } },
    define({ node, own, mode }) {
      const responding = gate(mode)
      const post = routeOf(node, 'kept-reply', async (c) => {
        const [body, headers] = [{ by: mode, text }, { location: `/orders/${mode}` }]
        await within(own, (tx) => c.get('keep')(tx, body, { status: 201, headers }))
        await responding.pass()
        return c.json(body, 201, headers)
      })
      const order = () => post({ 'idempotency-key': '0b7e6f0c-5d0a-4c53-9d1e-7f3a2b6c8e41' })
      return {
        write: () => Promise.race([order(), responding.reached()]),
        async read() {
          let response
          // The status is 409 until the writer's attempt has expired.
          await until(async () => {
            response = await order()
            return response.status !== 409
          })
          const { status, headers } = response
          return { status, location: headers.get('location'), body: await response.json() }
        },
      }
    },
  },
}
