/** What is stored for operators: pauses, histories, the action log and alerts. See `../store-kinds.mjs` for the form. */
import { createServer } from 'node:http'
import { lossless } from 'holdfast/codecs'
import { schedule } from 'holdfast/compute'
import { dashboard } from 'holdfast/console'
import { job, schedules } from 'holdfast/jobs'
import { queue, webhook } from 'holdfast/messaging'
import { alert } from 'holdfast/observability'
import { saga } from 'holdfast/transactions'
import { until } from '../waiting.mjs'
import { isRich, pick, rich } from './shared.mjs'

/** Their records have no due times. */
const withoutDue = ['etcd', 'zookeeper']

/** Calls the console's routes within this process. */
function consoleOf(node) {
  const handler = dashboard(node, { allow: () => ({ access: 'act', user: 'ops' }) })
  async function call(query, init) {
    const request = new Request(`http://console.invalid/?${new URLSearchParams(query)}`, init)
    const { output, error } = await (await handler(request)).json()
    if (error) throw new Error(`${query.api} failed: ${error.message}`)
    return output
  }
  const post = { method: 'POST', headers: { 'content-type': 'application/json' } }
  return {
    get: (route, query) => call({ api: `work/${route}`, ...query }),
    act: (action) => call({ api: 'work/act' }, { ...post, body: JSON.stringify(action) }),
  }
}

export const kinds = {
  'paused queues and the action log': {
    needs: ['queues', 'records'],
    not: ['cluster'],
    expected: {
      isPaused: true,
      actions: [{ user: 'ops', action: 'pause', name: 'labels', outcome: 'applied' }],
      received: ['held back'],
    },
    define({ newNode }) {
      const node = newNode({ namespace: 'warehouse' })
      const [labels, operator] = [queue(node, 'labels'), consoleOf(node)]
      const act = (action) => operator.act({ kind: 'message', name: 'labels', action })
      return {
        write: () => labels.send('held back').then(() => act('pause')),
        async read() {
          const { names } = await operator.get('names', { kind: 'message' })
          const { actions } = await operator.get('actions')
          const received = []
          await act('resume')
          labels.consume((label) => void received.push(label), { concurrency: 1 })
          await until(() => received.length > 0)
          return {
            isPaused: names[0].isPaused,
            actions: actions.map((one) => pick(one, 'user', 'action', 'name', 'outcome')),
            received,
          }
        },
      }
    },
  },
  'paused schedules with their last runs': {
    needs: ['records'],
    not: withoutDue,
    expected: { status: 'paused', summary: '0 8 29 2 * in UTC', runs: ['completed'] },
    define({ node }) {
      schedule(node, 'audit', { cron: '0 8 29 2 *', timeZone: 'UTC', run() {} })
      const operator = consoleOf(node)
      const target = { kind: 'schedule', name: 'schedule()' }
      const act = (action) => operator.act({ ...target, action, ids: ['audit'] })
      async function shown() {
        const { status, summary, attemptList } = await operator.get('show', {
          ...target,
          id: 'audit',
        })
        return { status, summary, runs: attemptList.map((run) => run.status) }
      }
      return {
        async write() {
          await until(() => operator.get('show', { ...target, id: 'audit' }))
          await act('run-now')
          await until(async () => (await shown()).runs.includes('completed'))
          await act('pause')
        },
        read: shown,
      }
    },
  },
  'paused schedules of jobs': {
    needs: ['jobs', 'records'],
    expected: { isPaused: true, everyMs: 3_600_000 },
    define({ node }) {
      const reports = schedules(node, 'reports', { to: job(node, 'report') })
      const operator = consoleOf(node)
      return {
        async write() {
          await reports.set('ann', { everyMs: 3_600_000, input: null })
          await operator.act({ kind: 'schedule', name: 'reports', action: 'pause', ids: ['ann'] })
        },
        read: async () => pick(await reports.find('ann'), 'isPaused', 'everyMs', 'next'),
      }
    },
  },
  'parked sagas with a codec and failed attempts': {
    needs: ['records'],
    not: withoutDue,
    expected: {
      listed: ['refund-1'],
      errors: ['bank offline', 'bank offline'],
      hasStack: true,
      end: 'rolled-back',
      compensated: [{ input: true, result: true }],
    },
    define({ node }) {
      const [operator, compensated] = [consoleOf(node), []]
      const refund = saga(node, 'refund', { version: 1, codec: lossless })
        .step('hold', {
          run: rich,
          compensate: (input, { result }) =>
            void compensated.push({ input: isRich(input), result: isRich(result) }),
        })
        .step('pay', {
          run: () => Promise.reject(new Error('bank offline')),
          pivot: true,
          retry: { parkAfter: 2, baseMs: 1 },
        })
      const [id, target] = ['refund-1', { kind: 'saga', name: 'refund' }]
      return {
        async write() {
          await refund.begin(rich(), { id })
          await until(async () => (await refund.find(id)).status === 'parked')
        },
        async read() {
          const { entries } = await operator.get('list', { ...target, status: 'parked' })
          const { timeline } = await operator.get('show', { ...target, id })
          const { steps } = await refund.find(id)
          await refund.rollBack(id, 'the bank has no such payment')
          return {
            listed: entries.map((entry) => entry.id),
            // In a dump of 0.5 or later, the saga has made another attempt by itself.
            errors: timeline
              .flatMap((step) => step.attemptList ?? [])
              .map(({ error }) => error)
              .slice(0, 2),
            hasStack: steps[1].errorStack.includes('console-kinds.mjs'),
            end: (await refund.wait(id)).status,
            compensated,
          }
        },
      }
    },
  },
  'given-up webhooks with their attempts': {
    needs: ['records', 'queues'],
    expected: {
      status: 'given-up',
      attempts: [{ attempt: 1, error: 'the receiver answered 410' }],
    },
    async define({ newNode }) {
      const server = createServer((_, response) => response.writeHead(410).end())
      await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
      const [node, host] = [
        newNode({ namespace: 'partners' }),
        `127.0.0.1:${server.address().port}`,
      ]
      const secrets = [`whsec_${btoa('only for the golden stores')}`]
      const refunded = webhook(node, 'refunded', { secrets, allow: [host] })
      const operator = consoleOf(node)
      return {
        async write() {
          await refunded.send({ cents: 5 }, { to: `http://${host}/hooks`, id: 'gone' })
          await until(async () => (await refunded.find('gone')).status === 'given-up')
        },
        async read() {
          const target = { kind: 'webhook', name: 'refunded', id: 'gone' }
          const { status, attemptList } = await operator.get('show', target)
          return { status, attempts: attemptList.map((one) => pick(one, 'attempt', 'error')) }
        },
      }
    },
  },
  'raised alerts': {
    needs: ['records'],
    expected: ['alertCleared'],
    define({ node, mode }) {
      const events = new Set()
      for (const name of ['alertRaised', 'alertCleared']) node.on(name, () => void events.add(name))
      const when = () => (mode === 'write' ? 0.95 : 0.1)
      alert(node, 'disk-full', { when, above: 0.9, forMs: 0, everyMs: 200 })
      return {
        async write() {
          const records = await node.port('records')
          await until(async () =>
            (await records.get('alerts', 'disk-full'))?.value.includes('true'),
          )
        },
        read: () => until(() => events.size > 0).then(() => [...events]),
      }
    },
  },
}
