/**
 * Webhooks under test. Three processes send to a partner that answers with errors, late, or never, and are killed and
 * paused while they do.
 *
 * The checkers:
 *   premature    What is called delivered was answered with 2xx before.
 *   no-progress  After healing, every webhook that was stored is delivered.
 */
import { webhook } from '../../../src/api/messaging.ts'
import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import type { World } from '../../../src/testing/world.ts'
import { started } from '../outbox/outbox.sim.ts'

const address = '93.184.215.14'
const secrets = [`whsec_${'A'.repeat(32)}`]
const statuses = [200, 200, 204, 302, 404, 500, 503]

export function webhookScenario(): (world: World) => void {
  return (world) => {
    const engine = world.embedded()
    const stored = new Set<string>()
    const accepted = new Set<string>()
    let isOver = false
    let requested = world.seed
    world.resolves('partner.example', 'A', { records: [address], ttlMs: 1_000 })
    world.receives(`${address}:443`, ({ headers }) => {
      requested += 1
      const id = headers['webhook-id'] ?? ''
      const status = isOver ? 200 : (statuses[requested % statuses.length] ?? 500)
      if (accepted.has(id)) world.reached('a repeat')
      if (status < 300) accepted.add(id)
      if (!isOver && requested % 11 === 0) return undefined
      return { status, afterMs: requested % 5 === 0 ? 900 : 5 }
    })

    const open = (runtime: Runtime) => {
      const node = world.node(runtime, { otherwise: engine })
      return { node, shipped: webhook(node, 'shipped', { secrets }) }
    }

    for (const name of ['a', 'b', 'c']) {
      world.machine(name).process('shop', async (runtime) => {
        const { node, shipped } = open(runtime)
        await started(node, runtime)
        while (!isOver) {
          await sleep(runtime.timers, 300 * runtime.random.fraction('shipment'))
          const id = runtime.random.id('shipment')
          const sending = shipped.send({ id }, { to: 'https://partner.example/', id })
          // After a doubt it may be there, or not.
          await sending.then(() => stored.add(id)).catch(() => {})
        }
        await sleep(runtime.timers, 86_400_000)
      })
    }

    world.afterHealing('no-progress', async (runtime) => {
      const { node, shipped } = open(runtime)
      await started(node, runtime)
      isOver = true
      for (const id of stored) {
        while ((await shipped.find(id))?.status !== 'delivered') {
          await sleep(runtime.timers, 10_000)
        }
        if (!accepted.has(id)) world.fail('premature', `${id} is called delivered and never came`)
      }
      await node.stop()
    })
  }
}
