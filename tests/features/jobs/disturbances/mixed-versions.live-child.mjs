// A program for two releases. It defines every name, and works on those in `settings.works`.
import { setTimeout as sleep } from 'node:timers/promises'
import { load, node, record, recorded, serve, settings, untilOpen } from './process-kit.mjs'

const { refuse } = await load('.')
const { job, schedules, workflow } = await load('./jobs')
const { name: by, works } = settings
const ttlMs = 4_000
const backoff = { baseMs: 50, capMs: 200 }

async function perform(input, { attempt, signal, progress, log, runLater }) {
  if (input.isPoison) process.kill(process.pid, 'SIGKILL')
  if (input.postponedIn === by) return runLater(200)
  if (input.refusedIn === by) return refuse('not here')
  if (attempt <= (input.failures ?? 0)) throw new Error('a planned failure')
  await Promise.all([progress({ by }), log(`attempt ${attempt}`)])
  if (input.gate !== undefined) await untilOpen(input.gate, signal)
  await sleep(20)
  return { by, attempt, value: input.value }
}

const targets = { task: job(node, 'task'), limited: job(node, 'limited', { permits: 3 }) }
for (const [name, target] of Object.entries(targets)) {
  if (!works.includes(name)) continue
  target.consume(
    (input, context) => recorded({ id: context.id }, context.signal, () => perform(input, context)),
    { concurrency: 2, attemptsMax: 4, ttlMs, backoff },
  )
}

function defineWorkflow(name, run) {
  const options = { ttlMs, concurrency: works.includes(name) ? 8 : 0 }
  targets[name] = workflow(node, name, options, (input, flow) => {
    const step = (step, gate) =>
      flow.step(
        step,
        ({ signal }) =>
          recorded({ id: name, step }, signal, async () => {
            if (gate !== undefined) await untilOpen(gate, signal)
            return by
          }),
        { compensate: () => record({ type: 'started', id: name, step: `undo ${step}` }) },
      )
    return run(input, flow, step)
  })
}

defineWorkflow('invoice', (input, _flow, step) => step('render', input.childGate))
defineWorkflow('order', async (input, flow, step) => {
  const reserved = await step('reserve')
  await flow.sleep('cool off', 200)
  const payment = await flow.waitForSignal('paid')
  const [shipped, billed] = await Promise.all([
    flow.run('ship', targets.task, { gate: input.childGate }),
    flow.run('bill', targets.invoice, input),
  ])
  const confirmed = await step('confirm', input.gate)
  return { reserved, payment, shipped: shipped.by, billed, confirmed }
})

if (works.includes('schedules')) {
  targets.schedules = schedules(node, 'ticks', { to: targets.task, missed: 'all' })
}

await serve({
  invoke: (name, method, ...args) => targets[name][method](...args),
  async list(name, options) {
    const items = []
    for await (const item of targets[name].list(options)) items.push(item)
    return items
  },
})
