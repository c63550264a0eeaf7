/**
 * The avalanche scenario. A shop shows products, and calls payment for each fifth customer. For some seconds payment takes ten
 * times as long and fails every other call, while five times as many customers come. Can the others still see products?
 *
 * Capacity is `concurrency` and work is waiting, so the processor is not the limit. Customers come on time whether or not
 * earlier ones were answered. All time comes from the node, so the scenario also runs in the simulator.
 */
import { bulkhead, circuitBreaker, policy, timeout } from 'holdfast/resilience'
import { sleep } from 'holdfast/runtime'
import { client, procedure, serve, service } from 'holdfast/services'

// One procedure, because a service keeps its procedures apart by itself.
const shop = service('shop', { procedures: { visit: procedure() } })
const payment = service('payment', { procedures: { pay: procedure({ idempotent: true }) } })

/** @returns for each second the share of its customers that were served within a second, and how long browsing took in the storm. */
export async function runScenario(node, { protection, size, stormFrom, stormTo, seconds }) {
  const { clock, timers } = node.runtime
  let isStorm = false
  let payments = 0
  async function pay() {
    const fails = isStorm && payments++ % 2 === 0
    await sleep(timers, isStorm ? 1_000 : 100)
    if (fails) throw new Error('the bank does not answer')
  }
  const bank = client(node, payment, { timeoutMs: 5_000 })
  const guarded = policy(node, 'payment', [
    circuitBreaker({ failureShareMax: 0.4, openMs: 500, count: 20 }),
    bulkhead({ concurrency: 3 * size }),
    timeout({ timeoutMs: 400 }),
  ])
  const charge = ({ signal }) => bank.pay(undefined, { signal })
  // The one difference. Each has the timeout and the retry budget of every client.
  const checkout = {
    policies: (_, { signal }) => guarded.run(charge, { signal }),
    deadline: (_, { signal }) => charge({ signal }),
    none: () => charge({}),
  }[protection]
  serve(node, payment, { pay }, { concurrency: 5 * size })
  const handle = (wish, call) => (wish === 'browse' ? sleep(timers, 50) : checkout(wish, call))
  serve(node, shop, { visit: handle }, { concurrency: 10 * size })
  await node.start()
  const customer = client(node, shop, { timeoutMs: 1_000, attemptsMax: 1 })
  await customer.visit('browse', { timeoutMs: 30_000 })

  const startMs = clock.monotonicMs()
  const rows = []
  const browseMs = []
  async function visit(wish, isTimed) {
    const cameMs = clock.monotonicMs()
    const [{ status }] = await Promise.allSettled([customer.visit(wish)])
    if (isTimed) browseMs.push(clock.monotonicMs() - cameMs)
    return status === 'fulfilled' ? 1 : 0
  }
  for (let second = 0; second < seconds; second++) {
    isStorm = second >= stormFrom && second < stormTo
    const offered = 25 * size * (isStorm ? 5 : 1)
    const calls = { browse: [], checkout: [] }
    for (let index = 0; index < offered; index++) {
      const earlyMs = startMs + 1_000 * (second + index / offered) - clock.monotonicMs()
      if (earlyMs > 0) await sleep(timers, earlyMs)
      const wish = index % 5 === 0 ? 'checkout' : 'browse'
      calls[wish].push(visit(wish, isStorm && wish === 'browse'))
    }
    rows.push(calls)
  }
  const shares = (wish) => Promise.all(rows.map(async (row) => mean(await Promise.all(row[wish]))))
  return { browse: await shares('browse'), checkout: await shares('checkout'), browseMs }
}

export const mean = (values) => values.reduce((sum, value) => sum + value, 0) / values.length
