// The processor time of one span, in traces of ten: the recorder, OpenTelemetry's SDK behind the bridge (it records and
// exports nowhere), and as the floor an AsyncLocalStorage alone. Each sample turns its context off afterwards, since an
// active one slows every promise of the process.
import { AsyncLocalStorage } from 'node:async_hooks'
import * as api from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { TracerProvider } from '@opentelemetry/sdk-trace'
import { openTelemetry, traceRecorder } from '../../dist/api/observability.js'
import { holdfast } from '../../dist/index.js'
import { bench, now } from './lib.mjs'

api.trace.setGlobalTracerProvider(new TracerProvider())
const storage = new AsyncLocalStorage()
const observers = {
  'nobody traces': () => ({}),
  AsyncLocalStorage: () => ({ span: (name, _options, work) => storage.run(name, work, {}) }),
  traceRecorder: () => traceRecorder(),
  'OpenTelemetry SDK': () => {
    api.context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
    return openTelemetry(api)
  },
}

async function run({ make }, ms) {
  const node = holdfast({ namespace: 'bench', observe: [make()] })
  const { span } = node.observer
  const before = process.cpuUsage()
  let spans = 0
  for (const end = now() + ms; now() < end; spans += 10) {
    await span('request', { kind: 'server' }, async () => {
      for (let attempt = 1; attempt < 10; attempt++) {
        const attributes = { 'rpc.method': 'stock/take', attempt }
        await span('stock/take', { kind: 'client', attributes }, async (own) => own.traceparent)
      }
    })
  }
  const { user, system } = process.cpuUsage(before)
  await node.stop()
  storage.disable()
  api.context.disable()
  return { value: (user + system) / spans }
}

await bench({
  subject: 'spans',
  contestants: Object.entries(observers).map(([name, make]) => ({
    name,
    floor: name === 'AsyncLocalStorage',
    open: () => ({ make }),
  })),
  measures: [{ metric: 'processor time', unit: 'µs/span', better: 'lower', run }],
  seconds: 0.5,
  rounds: 5,
})
