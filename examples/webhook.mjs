/** Best-effort notification: a webhook is retried at growing intervals, given up, and resent later. (simulated) */
import { webhook } from 'holdfast/messaging'
import { sleep } from 'holdfast/runtime'
import { inVirtualTime } from 'holdfast/testing'

const secrets = [`whsec_${Buffer.from('a secret for this example only').toString('base64')}`]
const hourMs = 3_600_000

await inVirtualTime(async (world, runtime) => {
  let status = 503
  let attempts = 0
  // The partner exists only in the simulated network. A real one calls `verifyWebhook`: see the guide.
  world.receives('127.0.0.1:8080', () => {
    attempts += 1
    const seconds = Math.round(world.nowMs() / 1_000)
    const time = seconds < 60 ? `${seconds} s` : `${Math.round(seconds / 60)} min`
    console.log(`  attempt ${attempts} at ${time}: the partner answers ${status}`)
    return { status }
  })
  const node = world.node(runtime, { observe: [] })
  const paid = webhook(node, 'order-paid', {
    secrets,
    allow: ['127.0.0.1:8080'],
    timeoutMs: hourMs,
  })
  await node.start()

  console.log('The partner is down, and the webhook may be tried for an hour:')
  await paid.send({ cents: 499 }, { to: 'http://127.0.0.1:8080/hooks', id: 'order-7' })
  await sleep(runtime.timers, hourMs)
  console.log('  status:', (await paid.find('order-7')).status)

  console.log('The partner is back. Reconciliation resends what was given up:')
  status = 204
  await paid.redrive('all')
  await sleep(runtime.timers, 5_000)
  console.log('  status:', (await paid.find('order-7')).status)
  await node.stop()
})
console.log(
  '\nNotice: the sender never rolls back. It tries for a limited time, and keeps the outcome for a later check.',
)
