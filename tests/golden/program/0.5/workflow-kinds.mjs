/**
 * Repairs of workflow runs, and other new journal entries. See `../store-kinds.mjs` for the form. A step returns `mode`, so a
 * result of `'write'` shows that the reader replayed the step and did not run it again.
 */
import { refuse } from 'holdfast'
import { workflow } from 'holdfast/jobs'
import { decadesMs, pick } from '../0.3/shared.mjs'
import { all, gate, until } from '../waiting.mjs'

const needs = ['jobs']
const options = { retainMs: decadesMs, ttlMs: 5_000 }
const completed = (result) => ({ status: 'completed', result })
const hasStatus = (flows, id, status) =>
  until(async () => (await flows.find(id))?.status === status)

export const kinds = {
  'failed and resumed workflows with a finally block': {
    needs,
    expected: {
      resumed: completed(['write', 'read']),
      failed: completed(['write', 'read']),
      closed: ['failed', 'resumed'],
      areIdsAsBefore: true,
    },
    define({ node, mode }, facts) {
      const [paying, ids, closed] = [gate(mode), {}, []]
      const order = workflow(node, 'resumable', options, async (_, flow) => {
        function pay({ id }) {
          const isFirst = mode === 'write' && !(flow.id in ids)
          ids[flow.id] = id
          return isFirst ? refuse('declined') : paying.pass()
        }
        try {
          return [await flow.step('reserve', () => mode), await flow.step('pay', pay)]
        } finally {
          await flow.step('close', () => void closed.push(flow.id))
        }
      })
      return {
        async write() {
          for (const id of ['failed', 'resumed']) await order.run(null, { id })
          await order.resume('resumed')
          await paying.reached()
          return ids
        },
        async read() {
          await order.resume('failed')
          return {
            resumed: await order.wait('resumed'),
            failed: await order.wait('failed'),
            closed: closed.sort(),
            areIdsAsBefore: ids.failed === facts.failed && ids.resumed === facts.resumed,
          }
        },
      }
    },
  },
  'workflows parked by their own error after a fallback': {
    needs,
    expected: completed('fallback'),
    define({ node, mode }) {
      const order = workflow(node, 'fallback', options, async (_, flow) => {
        await flow.step('reserve', () => mode, { pivot: true })
        const paidBy = await flow
          .step('card', () => (mode === 'write' ? refuse('declined') : 'card'))
          .catch(() => flow.step('transfer', () => 'fallback'))
        if (mode === 'write') throw new RangeError('a bug')
        return paidBy
      })
      return {
        async write() {
          await order.begin(null, { id: 'order' })
          await hasStatus(order, 'order', 'parked')
        },
        read: () => order.retry('order').then(() => order.wait('order')),
      }
    },
  },
  'resumed workflows with a withdrawn request': {
    needs,
    expected: { reply: 'second', end: completed('read') },
    define({ node, mode }) {
      const checking = gate(mode)
      let checks = 0
      const check = () => (mode === 'write' && checks++ === 0 ? refuse('down') : checking.pass())
      const account = workflow(node, 'withdrawn', options, async (_, flow) => {
        await flow.waitForSignal('open')
        const checked = await flow.step('check', check)
        const request = await flow.waitForRequest('pay')
        request.reply(request.payload)
        return checked
      })
      return {
        async write() {
          await account.begin(null, { id: 'ann' })
          const asking = account.ask('ann', 'pay', 'first').catch((error) => error.outcome)
          const store = await node.port('jobs')
          const isRequest = ({ key }) => key?.startsWith('request:')
          await until(async () => (await store.journal('withdrawn', 'ann', 0, 100)).some(isRequest))
          await account.signal('ann', 'open')
          await asking
          await account.wait('ann')
          await account.resume('ann')
          await checking.reached()
        },
        read: async () => ({
          reply: await account.ask('ann', 'pay', 'second'),
          end: await account.wait('ann'),
        }),
      }
    },
  },
  'retried workflows that continue a child': {
    needs,
    expected: completed(['write', 'read']),
    define({ node, mode }) {
      const printing = gate(mode)
      let prints = 0
      const print = () => (mode === 'write' && prints++ === 0 ? refuse('jammed') : printing.pass())
      const label = workflow(node, 'retried-child', options, async (_, flow) => [
        await flow.step('draft', () => mode),
        await flow.step('print', print),
      ])
      const order = workflow(node, 'retried-parent', options, async (_, flow) => {
        await flow.step('charge', () => mode, { pivot: true })
        return flow.run('label', label, null)
      })
      return {
        async write() {
          await order.begin(null, { id: 'order' })
          await hasStatus(order, 'order', 'parked')
          await order.retry('order')
          await printing.reached()
        },
        read: () => order.wait('order'),
      }
    },
  },
  'forks that share a step with their original': {
    needs,
    expected: { afterOriginal: [], afterFork: ['write'], isIdAsBefore: true },
    define({ node, mode }, facts) {
      const refunds = []
      let stepId
      function charge({ id }) {
        stepId = id
        return mode
      }
      function compensate(result, { id }) {
        stepId = id
        refunds.push(result)
      }
      let ships = 0
      const order = workflow(node, 'sharing', options, async (_, flow) => {
        await flow.step('charge', charge, { compensate })
        await flow.step('ship', () => ++ships)
        await flow.waitForSignal('never')
      })
      async function cancel(id) {
        await order.cancel(id)
        await order.wait(id)
        return [...refunds]
      }
      const isWaiting = (id) => until(async () => (await order.find(id))?.steps.length === 3)
      return {
        async write() {
          await order.begin(null, { id: 'original' })
          await isWaiting('original')
          await order.fork('original', { before: 'ship', id: 'fork' })
          await isWaiting('fork')
          return { stepId }
        },
        read: async () => ({
          afterOriginal: await cancel('original'),
          afterFork: await cancel('fork'),
          isIdAsBefore: stepId === facts.stepId,
        }),
      }
    },
  },
  'workflows that have moved to the latest version': {
    needs,
    expected: {
      end: completed(['moved', 'write', 'read']),
      items: [{ value: 'first' }, { value: 'second', continuation: 1 }],
    },
    define({ node, mode }) {
      const billing = gate(mode)
      const first = workflow(node, 'moving', { ...options, version: 1 }, async (_, flow) => {
        await flow.step('greet', ({ emit }) => emit('notes', 'first'))
        return flow.continueAsNew('moved', { version: 'latest' })
      })
      const second = workflow(node, 'moving', { ...options, version: 2 }, async (input, flow) => {
        await flow.step('greet', ({ emit }) => emit('notes', 'second'))
        return [input, await flow.step('open', () => mode), await flow.step('bill', billing.pass)]
      })
      return {
        write: () => first.begin(null, { id: 'ann' }).then(billing.reached),
        read: async () => ({
          end: await second.wait('ann'),
          items: (await all(second.stream('ann', 'notes'))).map((item) =>
            pick(item, 'value', 'continuation'),
          ),
        }),
      }
    },
  },
  'unread signals that restart a run, and forced runs': {
    needs,
    expected: {
      restarted: completed(['second input', 'towel']),
      forced: 'forced',
      unread: ['note'],
    },
    define({ node, mode }) {
      const closing = gate(mode)
      const cart = workflow(node, 'restarting', options, async (input, flow) => {
        const item = await flow.waitForSignal('add')
        await flow.step('close', closing.pass)
        return [input, item]
      })
      const add = (item, input) => cart.signalOrBegin('ann', 'add', item, input, { id: item })
      return {
        async write() {
          await add('soap', 'first input')
          await closing.reached()
          await add('towel', 'second input')
          await cart.begin(null, { id: 'bob' })
          await cart.signal('bob', 'note', mode)
          await cart.force('bob', 'abandoned')
        },
        read: async () => ({
          restarted: await cart.wait('ann'),
          forced: (await cart.wait('bob')).error.code,
          unread: (await cart.find('bob')).signals.map(({ name }) => name),
        }),
      }
    },
  },
  'parked compensations that try again': {
    needs,
    expected: { status: 'failed', refunds: ['write'] },
    define({ node, mode }) {
      const refunds = []
      function compensate(result) {
        if (mode === 'write') throw new Error('the bank is down')
        refunds.push(result)
      }
      const order = workflow(node, 'refunding', options, async (_, flow) => {
        await flow.step('charge', () => mode, { compensate, backoff: { baseMs: 1, capMs: 1 } })
        await flow.step('ship', () => refuse('sold out'))
      })
      return {
        write: () =>
          order.begin(null, { id: 'order' }).then(() => hasStatus(order, 'order', 'parked')),
        async read() {
          // In a dump that is older than five minutes, it has tried again by itself.
          await order.retry('order')
          return { status: (await order.wait('order')).status, refunds }
        },
      }
    },
  },
  // MySQL and MariaDB pad the journal of a run with a long input.
  'workflows with a long input': {
    needs,
    expected: { end: completed(['write', 'write', 'write', 'read']), steps: 4 },
    define({ node, mode }) {
      const printing = gate(mode)
      const report = workflow(node, 'padded', options, async (_, flow) => {
        const pages = []
        while (pages.length < 3) pages.push(await flow.step('page', () => mode))
        return [...pages, await flow.step('print', printing.pass)]
      })
      return {
        write: () => report.begin('x'.repeat(20_000), { id: 'report' }).then(printing.reached),
        read: async () => ({
          end: await report.wait('report'),
          steps: (await report.find('report')).steps.length,
        }),
      }
    },
  },
}
