/** The rules and the salt of workflow runs. See `../store-kinds.mjs` for the form. */
import { workflow } from 'holdfast/jobs'
import { decadesMs } from '../0.3/shared.mjs'
import { gate, until } from '../waiting.mjs'

const needs = ['jobs']
const options = { retainMs: decadesMs, ttlMs: 5_000 }

export const kinds = {
  'workflows with the namespace in their step ids': {
    needs,
    expected: { areIdsAsBefore: true, areIdsDistinct: true },
    define({ newNode, mode }, facts) {
      const tenants = ['tenant-a', 'tenant-b'].map((namespace) => {
        const tenant = { paying: gate(mode) }
        tenant.order = workflow(newNode({ namespace }), 'order', options, (_, flow) =>
          flow.step('pay', ({ id }) => {
            tenant.stepId = id
            return tenant.paying.pass()
          }),
        )
        return tenant
      })
      const stepIds = () => tenants.map(({ stepId }) => stepId)
      return {
        async write() {
          for (const { order, paying } of tenants)
            await order.begin(null, { id: '7' }).then(paying.reached)
          return stepIds()
        },
        async read() {
          for (const { order } of tenants) await order.wait('7')
          return {
            areIdsAsBefore: `${stepIds()}` === `${facts}`,
            areIdsDistinct: new Set(stepIds()).size === 2,
          }
        },
      }
    },
  },
  // By the rules of 0.5, `push` makes the callback a listener, which would consume the signal.
  'workflows whose rules ignore source text': {
    needs,
    // In later runs the callback consumes the signal.
    lastWriter: '0.6',
    expected: { status: 'completed', result: 700 },
    define({ node }) {
      const order = workflow(node, 'racing', options, async (_, flow) => {
        const payments = []
        const paid = flow.waitForSignal('paid').then((cents) => payments.push(cents))
        await Promise.race([paid, flow.sleep('briefly', 1)])
        await flow.step('remind', () => {})
        await flow.waitForSignal('closed')
        return flow.waitForSignal('paid', { timeoutMs: 0 })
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
