/** A release of a service that has one name of each kind of work. */
import { schedule } from '../../../src/api/compute.ts'
import { job, schedules, workflow } from '../../../src/api/jobs.ts'
import { outbox, queue, webhook } from '../../../src/api/messaging.ts'
import { sleep } from '../../../src/api/runtime.ts'
import { saga, tcc } from '../../../src/api/transactions.ts'

const webhookOptions = { secrets: [`whsec_${'A'.repeat(32)}`], allow: ['127.0.0.1:1'] }
const nothing = () => {}

export function defineRelease(node, name: string, { step = nothing } = {}) {
  const task = job(node, `${name}-job`)
  task.consume(nothing)
  const mail = queue(node, name)
  mail.consume(nothing, { concurrency: 1 })
  schedule(node, name, { cron: '*/2 * * * * *', timeZone: 'UTC', run: nothing })
  return {
    task,
    mail,
    flow: workflow(node, `${name}-workflow`, {}, async () => {}),
    reports: schedules(node, `${name}-set`, { to: task }),
    payment: saga(node, `${name}-saga`).step('pay', { run: step }),
    // TCC refuses Redis.
    booking:
      node.engineOf('records') === 'redis'
        ? undefined
        : tcc(node, `${name}-tcc`).step('seat', { try: nothing, confirm: step, cancel: step }),
    hook: webhook(node, name, webhookOptions),
  }
}

/** Leaves work of each kind that is due within `delayMs`, and stops the node. */
export async function strandWork(node, delayMs: number): Promise<void> {
  const failed = new Set()
  const step = (input) => {
    failed.add(input)
    throw new Error('not yet')
  }
  const { task, mail, flow, reports, payment, booking, hook } = defineRelease(node, 'old', { step })
  await node.start()
  await payment.begin('saga')
  await booking?.begin('tcc')
  await hook.send(1, { to: 'http://127.0.0.1:1/', id: 'one' })
  while (failed.size < (booking ? 2 : 1)) await sleep(node.runtime.timers, 20)
  await reports.set('ann', { everyMs: Math.max(1_000, delayMs), input: 1 })
  await Promise.all([
    task.begin(1, { delayMs }),
    flow.begin(1, { delayMs }),
    mail.send(1, { delayMs }),
  ])
  await node.stop({ drainMs: 0 })
}

export const strandedNames = [
  'job old-job',
  'queue old',
  'saga old-saga',
  'schedule old',
  'schedule old-set',
  'transaction old-tcc',
  'webhook old',
  'workflow old-workflow',
]

/** As `send` of an outbox does in a transaction. */
export async function insertOutboxRow(node, name: string, target: string): Promise<void> {
  const text =
    'INSERT INTO holdfast_outbox (outbox, target, id, message, at) VALUES (?, ?, ?, ?, ?)'
  const atMs = Math.round(node.runtime.clock.wallMs()) - 10_000
  const message = JSON.stringify({ payload: 1, options: {} })
  const values = [`${node.namespace}/${name}`, target, 'one', message, atMs]
  await (await node.port('database')).run({ text, values })
}

export const startOutbox = (node, name: string) => outbox(node, name).start()
