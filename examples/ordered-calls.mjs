/** Ordered RPC calls: concurrent calls overtake each other, unless the procedure is ordered and they share a key. (simulated) */
import { sleep } from 'holdfast/runtime'
import { client, procedure, serve, service } from 'holdfast/services'
import { inVirtualTime } from 'holdfast/testing'

const takesMs = { created: 300, paid: 200, shipped: 100 }

async function callThreeTimes(title, { ordered }) {
  await inVirtualTime(async (world, runtime) => {
    const orders = service('orders', { procedures: { apply: procedure({ ordered }) } })
    const applied = []
    const node = world.node(runtime, { observe: [] })
    serve(node, orders, {
      async apply(status) {
        await sleep(runtime.timers, takesMs[status])
        applied.push(status)
      },
    })
    await node.start()

    const calls = client(node, orders, { timeoutMs: 10_000 })
    await Promise.all(Object.keys(takesMs).map((status) => calls.apply(status, { key: 'order-7' })))
    console.log(`${title}: ${applied.join(', ')}. The order is now "${applied.at(-1)}".`)
    await node.stop()
  })
}

console.log(
  'A client sends created, paid and shipped without waiting. The first call is the slowest.',
)
await callThreeTimes('An ordinary procedure', { ordered: false })
await callThreeTimes('With ordered: true', { ordered: true })
console.log(
  '\nNotice: the calls of one key run one at a time, so a slow call delays its key, and only that key.',
)
