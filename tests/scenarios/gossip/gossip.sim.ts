/**
 * Gossip and both failure detectors in whole processes, which are killed, paused and cut off. A client that never
 * crashes takes part, so what it has once seen must last.
 *
 * The checkers, after healing:
 *   diverged     All hold the same set, with all that the client or a running process has added, and no phantom.
 *   resurrected  What the client has deleted never comes back.
 *   miscounted   All have the same count: at least what running processes have added, at most what all have.
 *   members      By both detectors, all list the latest start of each process as alive.
 */
import { membership, phiAccrual, swim } from '../../../src/api/coordination.ts'
import { gossip, orSet, pnCounter } from '../../../src/api/data.ts'
import { sleep } from '../../../src/api/runtime.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { checkConvergence } from '../../../src/testing/verification/checks/convergence.ts'
import type { World } from '../../../src/testing/world.ts'

const everyMs = 200
const names = ['a', 'b', 'c']

async function takePart(node: HoldfastNode) {
  const items = gossip(node, 'items', { state: orSet<string>() }).state
  const count = gossip(node, 'count', { state: pnCounter() }).state
  const groups = [swim({ everyMs }), phiAccrual({ everyMs })].map((detector) =>
    membership(node, detector.detector, { detector }),
  )
  const start = node.runtime.identity.incarnation
  await node.start()
  await Promise.all(groups.map((group) => group.join({ start })))
  return { items, count, groups, start, added: [] as string[] }
}

export const gossipDurationMs = 5_000

export function gossipScenario(): (world: World) => void {
  return (world) => {
    const running = new Map<string, Awaited<ReturnType<typeof takePart>>>()
    const attempted: string[] = []
    const witnessed = new Set<string>()
    const deleted = new Set<string>()
    let isOver = false

    for (const name of names) {
      world.process(name, async (node) => {
        if (running.delete(name)) world.reached('a process restarted')
        const own = await takePart(node)
        running.set(name, own)
        while (!isOver) {
          if (world.nowMs() < gossipDurationMs) {
            const item = `${name}${attempted.length}`
            own.items.add(item)
            own.count.add(1)
            own.added.push(item)
            attempted.push(item)
            world.committed()
          }
          await sleep(node.runtime.timers, 2 * everyMs)
        }
      })
    }

    function finding(): [string, string] | undefined {
      const all = [...running.values()]
      const added = all.flatMap((one) => one.added)
      const acknowledged = [...added, ...witnessed].filter((item) => !deleted.has(item))
      const replicas = [...running].map(([name, { items }]) => ({ name, holds: items.values() }))
      const report = checkConvergence(replicas, { acknowledged, attempted })
      if (report.findings.length > 0) return ['diverged', JSON.stringify(report.findings)]
      const counts = all.map(({ count }) => count.value())
      if (counts.some((one) => one !== counts[0] || one < added.length || one > attempted.length)) {
        return ['miscounted', `${counts} for ${added.length} to ${attempted.length}`]
      }
      const expected = [...names, 'client']
        .map((name) => `${running.get(name)?.start} alive`)
        .sort()
      for (const group of all.flatMap(({ groups }) => groups)) {
        const listed = group.current().map(({ metadata, state }) => `${metadata.start} ${state}`)
        if (listed.sort().join() !== expected.join()) return ['members', listed.join()]
      }
      return undefined
    }

    world.client('client', async (runtime) => {
      const node = world.node(runtime, { process: 'client' })
      const own = await takePart(node)
      running.set('client', own)
      while (world.nowMs() < gossipDurationMs || (world.nowMs() < 60_000 && finding())) {
        for (const item of own.items.values()) {
          if (deleted.has(item)) world.fail('resurrected', item)
          if (witnessed.has(item) || witnessed.add(item).size % 3 > 0) continue
          own.items.delete(item)
          deleted.add(item)
        }
        const members = own.groups.flatMap((group) => group.current())
        if (members.some(({ state }) => state === 'suspect')) world.reached('a member was suspect')
        await sleep(runtime.timers, everyMs)
      }
      const found = finding()
      if (found !== undefined) world.fail(...found)
      isOver = true
      await node.stop()
    })
  }
}
