/** A service that has opted in. It calls `stock` without pause, directly and through its gateway, and answers questions. */
import { dynamicRules, holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { circuitBreaker, fixedWindow, limiter, policy } from 'holdfast/resilience'
import { gateway, roundRobin, upstream } from 'holdfast/services'

const [file, name] = process.argv.slice(2)
const node = holdfast({ namespace: 'shop', process: name, otherwise: sqlite(file), observe: [] })
const prices = policy(node, '价格/v2', [circuitBreaker({ failureShareMax: 0.5, openMs: 1_000 })])
const rate = fixedWindow({ count: 100, everyMs: 2_592_000_000 })
const login = limiter(node, 'login', { rate, outage: 'refuse' })
const stock = upstream(node, 'stock', { balancer: roundRobin() })
const routes = [{ path: '/*', to: 'stock', balancer: roundRobin() }]
const front = gateway(node, 'front', { listen: '127.0.0.1:0', routes })
dynamicRules(node)
await node.start()

const failures = []
async function call(response) {
  const { ok, status } = await response
  if (!ok) throw new Error(`HTTP ${status}`)
  return (await response).text()
}
const both = () => Promise.all([stock.fetch('/'), fetch(`http://${front.address}/`)].map(call))

const questions = {
  price: () => prices.run(async () => 'ok').catch(({ code }) => code),
  remaining: async () => (await login.take('ana', { cost: 0 })).remaining,
  login: async () => (await login.take('ana')).allowed,
  servers: async () => [...new Set((await Promise.all([both(), both(), both()])).flat())].sort(),
  failures: () => failures,
}
process.on('message', async (question) => process.send({ answer: await questions[question]() }))
process.on('disconnect', () => process.exit())
process.send({ answer: await questions.price() })
for (;;) await both().catch((error) => failures.push(String(error)))
