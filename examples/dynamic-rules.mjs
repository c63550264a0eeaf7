/** Dynamic rules: open a circuit and lower a limit in a running service, without a deploy. */
import { dynamicRules, holdfast } from 'holdfast'
import { limiter, policy, timeout, tokenBucket } from 'holdfast/resilience'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const rules = dynamicRules(node)
const prices = policy(node, 'prices', [timeout({ timeoutMs: 2_000 })])
const rate = tokenBucket({ count: 500, everyMs: 60_000 })
const login = limiter(node, 'login', { rate, outage: 'allow' })
await node.start()

const price = () => prices.run(async () => 'the live price', { fallback: () => 'the list price' })
console.log('Before:', await price())

// The same as: holdfast rules set policy/prices circuit=open --for 15m
await rules.set('policy/prices', { circuit: 'open' }, { forMs: 900_000 })
console.log('With the circuit open:', await price())

await rules.set('limiter/login', { count: 50 })
console.log('Logins per minute:', login.rate.rule.count)
await rules.set('limiter/login', { cuont: 5 }).catch(({ message }) => console.log(message))

await rules.unset('policy/prices')
await rules.unset('limiter/login')
console.log('Afterwards:', await price())
await node.stop()
