/** Tracing: a request, the message that it sends and each attempt at that message are one trace. */
import { holdfast } from 'holdfast'
import { queue } from 'holdfast/messaging'
import { span, traceRecorder } from 'holdfast/observability'
import { otherwise } from './engine.mjs'

const traces = traceRecorder() // for your own SDK: openTelemetry(api), instead or beside it
const node = holdfast({ namespace: 'examples', otherwise, observe: [traces] })
const parcels = queue(node, 'traced-parcels')
const packed = new Promise((resolve) => {
  async function pack(_parcel, { attempt }) {
    if (attempt === 1) throw new Error('no box is left')
    await span(node, 'print label', async () => resolve())
  }
  parcels.consume(pack, { concurrency: 1 })
})
await node.start()

await span(node, 'check out', async ({ set }) => {
  set('order', 'order-7')
  await parcels.send({ item: 'soap' })
})
await packed
await node.stop()

const [{ traceId }] = traces.find({ text: 'order-7', failed: true })
console.log('The failed trace of order-7, with each span below its parent:')
const depths = new Map()
for (const { id, parentId, name, error = 'ok' } of traces.read(traceId).spans) {
  depths.set(id, (depths.get(parentId) ?? 0) + 1)
  console.log(`${'  '.repeat(depths.get(id))}${name}: ${error}`)
}
console.log(
  '\nNotice: the trace context travels in the message, so the failure and its retry belong to the request that caused them.',
)
