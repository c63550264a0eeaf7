/** Messages to services, and webhooks. See `../store-kinds.mjs` for the form. */

import { createHmac } from 'node:crypto'
import { createServer } from 'node:http'
import { text as bodyOf } from 'node:stream/consumers'
import { outbox, queue, transactionalMessage, webhook } from 'holdfast/messaging'
import { leaveInOutbox, text } from '../0.3/shared.mjs'
import { all, until } from '../waiting.mjs'
import { recordingBranch } from './shared.mjs'

export const kinds = {
  'outbox rows for a service': {
    needs: ['database'],
    expected: [{ op: 'action', body: { text } }],
    define({ newNode, own }) {
      const { remote, requests } = recordingBranch()
      const rewards = outbox(newNode({ namespace: 'loyalty' }), 'rewards', { to: remote })
      return {
        write: () =>
          leaveInOutbox(own, rewards, (tx) => rewards.send(tx, remote, { text }, { key: 'ann' })),
        async read() {
          await until(() => requests.length > 0)
          return requests.map(({ op, body }) => ({ op, body }))
        },
      }
    },
  },
  'delayed and parked half messages for a service': {
    needs: ['records'],
    not: ['etcd', 'zookeeper', 'cluster'],
    expected: { parked: ['refused'], areKeysAsBefore: true },
    define({ newNode, mode }, facts) {
      const node = newNode({ namespace: 'receipts' })
      const { remote, requests } = recordingBranch(({ body }) =>
        mode === 'write'
          ? new Response('', { status: body.id === 'refused' ? 409 : 503 })
          : undefined,
      )
      const paid = transactionalMessage(node, 'paid', {
        to: remote,
        timeoutMs: 5_000,
        checkBack: () => 'commit',
      })
      const keys = () => [...new Set(requests.map(({ key }) => key))].sort()
      const parked = async () => (await all(paid.deadLetters())).map(({ id }) => id)
      return {
        async write() {
          for (const id of ['refused', 'delayed']) await paid.send({ id }, () => {}, { id })
          await until(async () => keys().length === 2 && (await parked()).length === 1)
          await node.stop()
          return { keys: keys() }
        },
        async read() {
          const ids = await parked()
          await paid.redrive(ids)
          await until(() => keys().length === 2)
          return { parked: ids, areKeysAsBefore: `${keys()}` === `${facts.keys}` }
        },
      }
    },
  },
  'a half message under a cancelled id': {
    needs: ['records', 'queues'],
    not: ['etcd', 'zookeeper', 'cluster'],
    expected: { text },
    define({ newNode }) {
      const node = newNode({ namespace: 'reminders' })
      const due = queue(node, 'due')
      const options = { to: due, timeoutMs: 5_000, checkBack: () => 'commit' }
      const moved = transactionalMessage(node, 'moved', options)
      return {
        async write() {
          await due.send('old', { id: 'a', delayMs: 86_400_000 })
          await due.cancel('a')
          // Its work never ends. Since 0.6, the stop makes the call fail.
          await new Promise((began) =>
            moved.send({ text }, () => new Promise(began), { id: 'a' }).catch(() => {}),
          )
          await node.stop({ drainMs: 0 })
        },
        read: () => new Promise((resolve) => due.consume(resolve, { concurrency: 1 })),
      }
    },
  },
  // Secrets and headers are not stored, so the reader's apply.
  'webhooks with their own secrets, headers and delays': {
    needs: ['records', 'queues'],
    expected: { status: 'delivered', token: 'read retried', isSigned: true, data: { text } },
    async define({ newNode, mode, webhookPort }, facts) {
      const node = newNode({ namespace: 'resellers' })
      const secretOf = (id) => `the secret of ${id} in mode ${mode}`
      let received
      const server = createServer(async (request, response) => {
        const [{ headers }, body] = [request, await bodyOf(request)]
        const signed = `${headers['webhook-id']}.${headers['webhook-timestamp']}.${body}`
        const signature = createHmac('sha256', secretOf('retried')).update(signed).digest('base64')
        const isSigned = headers['webhook-signature'] === `v1,${signature}`
        received = { token: headers.authorization, isSigned, data: JSON.parse(body).data }
        response.writeHead(mode === 'write' ? 500 : 204).end()
      })
      // The URL is stored, so the reader listens where the writer did.
      const port = facts?.port ?? webhookPort + 200
      await new Promise((resolve) => server.listen(port, '127.0.0.1', resolve))
      const invoiced = webhook(node, 'invoiced', {
        secrets: ({ id }) => [`whsec_${btoa(secretOf(id))}`],
        headers: ({ id }) => ({ authorization: `${mode} ${id}` }),
        delaysMs: Array(10).fill(3_000),
        allow: [`127.0.0.1:${port}`],
      })
      return {
        async write() {
          await invoiced.send({ text }, { to: `http://127.0.0.1:${port}/hooks`, id: 'retried' })
          await until(() => received)
          await node.stop()
          return { port }
        },
        async read() {
          await until(async () => (await invoiced.find('retried')).status !== 'waiting')
          return { status: (await invoiced.find('retried')).status, ...received }
        },
      }
    },
  },
}
