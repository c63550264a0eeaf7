/**
 * Failover under faults: three processes store orders on three or five servers, whose links to each other and to the
 * processes come and go. Each process has a lease of its own, so coordinators race as they do after a pause.
 *
 * The checkers:
 *   lost     The last primary has every order that was acknowledged, or reported as a duplicate.
 *   phantom  It has no order of which every attempt was reported as not applied.
 */

import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { outcomeOf } from '../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { mostAdvanced, newestTerm } from '../../../src/features/recovery/replication/quorum.ts'
import { createReplicatedDatabase } from '../../../src/features/recovery/replication/replicated-database.ts'
import type { World } from '../../../src/testing/world.ts'
import { duplicate, modelMember, ServerModel } from './server-model.sim.ts'

const processes = ['p', 'q', 'r']
const faultyMs = 6_000

export function replicationScenario(world: World): void {
  const names = [...(world.seed % 3 === 0 ? 'abc' : 'abcde')]
  const confirmedBy = world.seed % 3 === 2 ? 2 : 1
  const servers = names.map((name) => new ServerModel(name, name === 'a' ? 'primary' : 'standby'))
  const partitioned = new Set<string>()
  const [acknowledged, refused] = [new Set<number>(), new Set<number>()]
  let orders = 0

  function open(node: HoldfastNode, name: string) {
    const server = (one: string) =>
      modelMember(
        node.runtime,
        servers[names.indexOf(one)] as ServerModel,
        () => !partitioned.has(name + one),
      )
    node.on('primaryChanged', () => world.reached('the primary moved'))
    node.on('serverDiverged', () => world.reached('a server diverged'))
    return createReplicatedDatabase(node, { name, names, confirmedBy, ttlMs: 200, server })
  }

  async function store(
    database: ReturnType<typeof open>,
    order: number,
    isFirst = true,
  ): Promise<void> {
    try {
      await database.transaction((tx) => tx.insert(order))
      acknowledged.add(order)
      world.committed()
    } catch (error) {
      if (error === duplicate) acknowledged.add(order)
      else if (isFirst && outcomeOf(error) === 'unknown') await store(database, order, false)
      else if (isFirst) refused.add(order)
    }
  }

  world
    .machine('servers')
    .process('models', (runtime) => runServers(world, runtime, servers, partitioned), {
      protected: true,
    })
  for (const name of processes) {
    world.process(name, async (node) => {
      const database = open(node, name)
      while (world.nowMs() < faultyMs) {
        const target = names[Math.floor(node.runtime.random.fraction('switch') * 300)]
        if (target !== undefined) await database.switchTo(target).catch(() => {})
        await store(database, ++orders)
        await sleep(node.runtime.timers, 30)
      }
    })
  }
  world.afterHealing('orders are taken again, and none is lost', async (runtime) => {
    const node = world.node(runtime)
    const database = open(node, 'checker')
    do await store(database, ++orders)
    while (!acknowledged.has(orders))
    const log = servers[names.indexOf(database.current().primary)]?.log ?? []
    const stored = new Set(log.map(({ order }) => order))
    for (const order of acknowledged) if (!stored.has(order)) world.fail('lost', `order ${order}`)
    for (const order of refused) if (stored.has(order)) world.fail('phantom', `order ${order}`)
    await node.stop()
  })
}

/** Streams the logs, cuts links, and is the operator who rewinds. */
async function runServers(
  world: World,
  { timers, random }: Runtime,
  servers: readonly ServerModel[],
  partitioned: Set<string>,
): Promise<void> {
  const withProbability = (share: number): boolean => random.fraction('servers') < share
  const everybody = [...processes, ...servers.map(({ name }) => name)]
  for (;;) {
    await sleep(timers, 15, { background: true })
    if (world.nowMs() >= faultyMs) partitioned.clear()
    else if (withProbability(0.025)) {
      partitioned.clear()
      for (const { name, role } of servers) {
        const share = withProbability(role === 'primary' ? 0.8 : 0.25) ? 0.7 : 0
        for (const other of everybody) if (withProbability(share)) partitioned.add(other + name)
      }
    }
    const statuses = servers.map((server) => server.status())
    const best = mostAdvanced(statuses)
    const primary = servers.find(
      ({ name }) => name === best?.name && best.logTerm === newestTerm(statuses),
    )
    for (const server of servers) {
      const source = servers.find(({ name }) => name === server.upstream?.address)
      if (source && !partitioned.has(server.name + source.name) && withProbability(0.7))
        server.streamFrom(source)
      if (primary === undefined || primary === server) continue
      const canFollow =
        server.role === 'standby' && server.log.at(-1) === primary.log[server.log.length - 1]
      if (canFollow || !withProbability(0.02)) continue
      server.promise(primary.promisedTerm)
      Object.assign(server, { role: 'standby', log: [...primary.log], upstream: undefined })
    }
  }
}
