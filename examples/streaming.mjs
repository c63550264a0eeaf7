/** Streaming calls: many values as the input or as the output, with backpressure. */
import { holdfast } from 'holdfast'
import { client, procedure, serve, service, streamOf } from 'holdfast/services'
import { otherwise } from './engine.mjs'

// With a schema, `streamOf(StockChange)`, each item is checked on arrival.
const warehouse = service('warehouse', {
  procedures: {
    deliver: procedure({ input: streamOf() }),
    changes: procedure({ output: streamOf() }),
  },
})

const node = holdfast({ namespace: 'examples', otherwise })
const history = []
serve(node, warehouse, {
  async deliver(boxes) {
    for await (const box of boxes) history.push(box)
    return history.reduce((sum, { by }) => sum + by, 0)
  },
  async *changes(sku) {
    yield* history.filter((change) => change.sku === sku)
  },
})
await node.start()

async function* lorry() {
  yield { sku: 'soap', by: 2 }
  yield { sku: 'soap', by: 3 }
}
const stock = client(node, warehouse, { timeoutMs: 10_000 })
console.log('delivered:', await stock.deliver(lorry()))
for await (const { sku, by } of await stock.changes('soap')) console.log(sku, 'changed by', by)
await node.stop()
