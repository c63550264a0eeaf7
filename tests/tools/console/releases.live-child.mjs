// The processes of a canary: three releases of one service, of which 1.1 is slow, and a caller that controls the rollout.
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { serviceProcess } from 'holdfast/cli'
import { sqlite } from 'holdfast/drivers/sqlite'
import { client, procedure, rollout, serve, service } from 'holdfast/services'

const payment = service('payment', { procedures: { pay: procedure() } })
const releases = { 'payment-1': '1.0', 'payment-2': '1.1', 'payment-3': '1.2' }

await serviceProcess(async ({ instance, dataFolder, observer, onStop, allowOperator }) => {
  const release = releases[instance]
  const otherwise = sqlite(`${dataFolder}/releases.db`)
  const node = holdfast({
    namespace: 'canary',
    process: instance,
    release,
    otherwise,
    observe: [observer],
  })
  onStop(() => node.stop({ drainMs: 1_000 }))
  if (release !== undefined) {
    serve(node, payment, { pay: () => sleep(release === '1.1' ? 3_000 : 5) }, { ttlMs: 120_000 })
    await node.start()
    return {}
  }
  allowOperator(node)
  rollout(node, 'payment', {
    service: payment,
    percents: [25, 50, 100],
    everyMs: 600_000,
    // A stall of the machine slows both releases, and must not count against one.
    healthy: (next, present) => next.p99Ms < 3_000 || present.p99Ms >= 2_000,
  })
  await node.start()
  const calls = client(node, payment, { timeoutMs: 30_000 })
  let user = 0
  const load = setInterval(
    () => calls.pay(undefined, { key: `user-${user++}` }).catch(() => {}),
    10,
  )
  onStop(() => clearInterval(load))
  return {}
})
