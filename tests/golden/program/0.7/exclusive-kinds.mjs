/** The keys of `flow.exclusive`. See `../store-kinds.mjs` for the form. */
import { refuse } from 'holdfast'
import { workflow } from 'holdfast/jobs'
import { decadesMs } from '../0.3/shared.mjs'
import { until } from '../waiting.mjs'

const ids = ['holder', 'second', 'third']

export const kinds = {
  'workflows that hold and await a key': {
    needs: ['jobs'],
    expected: ['released', 'second', 'third', 'newcomer'],
    define({ node }) {
      const log = []
      const turns = workflow(node, 'turn', { retainMs: decadesMs, ttlMs: 5_000 }, (_, flow) =>
        flow.exclusive('till', async () => {
          if (flow.id === 'holder') await flow.waitForSignal('go')
          else await flow.step('enter', () => void log.push(flow.id))
        }),
      )
      async function queue(id) {
        await turns.begin(null, { id })
        // A run is suspended only after its request is in the queue.
        await until(async () => (await turns.find(id)).steps.length >= (id === 'holder' ? 2 : 1))
        await until(async () => (await turns.stats()).inFlight === 0)
      }
      return {
        async write() {
          for (const id of ids) await queue(id)
        },
        async read() {
          await queue('newcomer')
          log.push('released')
          await turns.signal('holder', 'go', null)
          await turns.wait('newcomer')
          return log
        },
      }
    },
  },
  'a workflow that awaits a key for its compensation': {
    needs: ['jobs'],
    expected: { log: ['released', 'undone'], status: 'failed' },
    define({ node }) {
      const log = []
      const compensate = () => void log.push('undone')
      const options = { retainMs: decadesMs, ttlMs: 5_000 }
      const sales = workflow(node, 'sale', options, async (_, flow) => {
        if (flow.id === 'holder') return flow.exclusive('shelf', () => flow.waitForSignal('go'))
        await flow.exclusive('shelf', () => flow.step('reserve', () => {}, { compensate }))
        await flow.waitForSignal('go')
        await flow.step('charge', () => refuse('declined'))
      })
      async function untilSuspended(id, steps) {
        await until(async () => (await sales.find(id)).steps.length >= steps)
        await until(async () => (await sales.stats()).inFlight === 0)
      }
      return {
        async write() {
          await sales.begin(null, { id: 'buyer' })
          await untilSuspended('buyer', 3)
          await sales.begin(null, { id: 'holder' })
          await untilSuspended('holder', 2)
          await sales.signal('buyer', 'go', null)
          await until(async () => (await sales.find('buyer')).status === 'compensating')
          await untilSuspended('buyer', 4)
        },
        async read() {
          log.push('released')
          await sales.signal('holder', 'go', null)
          return { log, status: (await sales.wait('buyer')).status }
        },
      }
    },
  },
}
