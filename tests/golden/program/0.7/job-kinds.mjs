/** Quotas, dynamic rules, erasures and the rules of workflow runs. See `../store-kinds.mjs` for the form. */
import { dynamicRules, erase } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { limiter, tokenBucket } from 'holdfast/resilience'
import { decadesMs } from '../0.3/shared.mjs'
import { until } from '../waiting.mjs'
import { codeOf } from './shared.mjs'

const needs = ['jobs']
const kept = { retainMs: decadesMs }
const forRuns = { ...kept, ttlMs: 5_000 }

export const kinds = {
  'jobs that a quota has deferred': {
    needs: ['jobs', 'rates'],
    expected: { isBlocked: true, started: ['first in attempt 1', 'second in attempt 1'] },
    define({ newNode }) {
      let isDeferred = false
      const observe = [{ event: (name) => (isDeferred ||= name === 'jobQuotaReached') }]
      const node = newNode({ namespace: 'quotas', observe })
      const rate = tokenBucket({ count: 100, everyMs: 1_000 })
      const tokens = limiter(node, 'tokens', { rate, outage: 'refuse' })
      const quotas = (cost, { group }) => [[tokens, group, { cost }]]
      const [summarize, started] = [job(node, 'summarize', { ...kept, quotas }), []]
      const consume = () =>
        summarize.consume(
          (_, { id, attempt }) => void started.push(`${id} in attempt ${attempt}`),
          {
            concurrency: 1,
            ttlMs: 5_000,
          },
        )
      return {
        async write() {
          await tokens.block('ann', { forMs: decadesMs })
          for (const id of ['first', 'second']) await summarize.begin(7, { id, group: 'ann' })
          consume()
          await until(() => isDeferred)
          await node.stop()
        },
        async read() {
          const isBlocked = !(await tokens.take('ann')).allowed
          await tokens.reset('ann')
          consume()
          await summarize.wait('second')
          return { isBlocked, started }
        },
      }
    },
  },
  'dynamic rules of jobs': {
    needs: ['jobs', 'records'],
    expected: ['job/export groups.permits=2', 'job/export permits=3'],
    define({ newNode }) {
      const node = newNode({ namespace: 'job-rules' })
      const rules = dynamicRules(node)
      job(node, 'export', kept).consume(() => {})
      const overridesOf = ({ target, settings }) =>
        settings.flatMap(({ name, override }) =>
          override ? `${target} ${name}=${override.value}` : [],
        )
      return {
        write: async () =>
          void (await rules.set('job/export', { permits: 3, 'groups.permits': 2 })),
        read: async () => (await rules.list()).flatMap(overridesOf).sort(),
      }
    },
  },
  'erased jobs': {
    needs,
    expected: { end: { status: 'completed', result: null }, input: null, again: 'id-reused' },
    define({ newNode, mode }) {
      const node = newNode({ namespace: 'erased' })
      const [mail, address] = [job(node, 'mail', kept), 'ann@shop.invalid']
      if (mode === 'write') mail.consume((to) => `sent to ${to}`)
      return {
        async write() {
          await mail.run(address, { id: 'welcome' })
          await erase(node, { text: address, confirm: true })
        },
        read: async () => ({
          end: await mail.wait('welcome'),
          input: (await mail.find('welcome')).input,
          again: await codeOf(mail.begin(null, { id: 'welcome' })),
        }),
      }
    },
  },
  'children with the group of their run': {
    needs,
    expected: { status: 'completed', result: 'ann' },
    define({ node, mode }) {
      const render = job(node, 'grouped-child', kept)
      if (mode === 'read') render.consume((_, { group }) => group)
      const report = workflow(node, 'grouped-parent', forRuns, (_, flow) =>
        flow.run('render', render, null),
      )
      return {
        async write() {
          await report.begin(null, { id: 'monthly', group: 'ann' })
          await until(async () => (await render.stats()).waiting === 1)
        },
        read: () => report.wait('monthly'),
      }
    },
  },
  // By the rules of 0.6 the callback would not run, because it returns a value.
  'workflows whose rules run the code behind a lost wait': {
    needs,
    expected: { status: 'completed', result: [700] },
    define({ node }) {
      const order = workflow(node, 'losing', forRuns, async (_, flow) => {
        const payments = []
        const paid = flow.waitForSignal('paid').then((cents) => payments.push(cents))
        await Promise.race([paid, flow.sleep('briefly', 1)])
        await flow.step('remind', () => {})
        await flow.waitForSignal('closed')
        return payments
      })
      return {
        async write() {
          await order.begin(null, { id: 'lost' })
          await until(async () =>
            (await order.find('lost')).steps.some(({ name }) => name === 'closed'),
          )
        },
        async read() {
          await order.signal('lost', 'paid', 700)
          await order.signal('lost', 'closed', null)
          return order.wait('lost')
        },
      }
    },
  },
}
