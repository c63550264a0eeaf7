/** Metrics and alerts: a queue without a consumer raises an alert, which clears when one starts. Needs prom-client. */
import { gunzipSync } from 'node:zlib'
import { holdfast } from 'holdfast'
import { queue } from 'holdfast/messaging'
import { alert, profile, prometheus } from 'holdfast/observability'
import { Registry } from 'prom-client'
import { otherwise } from './engine.mjs'

const registry = new Registry()
const observe = [prometheus(registry)]
const node = holdfast({ namespace: 'metrics', process: 'order-1', otherwise, observe })
const next = (event) => new Promise((resolve) => node.on(event, ({ name }) => resolve(name)))
const [raised, cleared] = [next('alertRaised'), next('alertCleared')]

const orders = queue(node, 'orders')
await orders.send({ sku: 'kelp-soap' })
const when = async () => (await orders.stats()).oldestMs
alert(node, 'orders-wait', { when, above: 50, forMs: 50, everyMs: 20 }) // in real life: minutes
await node.start()
console.log('raised:', await raised)

const scrape = await registry.metrics() // what you answer to GET /metrics
console.log(scrape.match(/^holdfast_(alert_raised|queue_sent).*/gm).join('\n'))

orders.consume(async () => {}, { concurrency: 1 })
console.log('cleared:', await cleared)

const pprof = await profile(node, 'order-1', { kind: 'cpu', forMs: 50 }) // for `go tool pprof`
console.log('a profile in nanoseconds:', gunzipSync(pprof).includes('nanoseconds'))
await node.stop()
