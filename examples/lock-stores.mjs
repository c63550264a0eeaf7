/** Locks by store: the server that granted a lock fails. Does a second process get the same lock? (simulated) */
import { cluster, clusterMember } from 'holdfast/drivers/cluster'
import { sleep } from 'holdfast/runtime'
import { etcdEngine, inVirtualTime, redisEngine, zookeeperEngine } from 'holdfast/testing'

// Each returns a driver, and the fault. Redis, etcd and ZooKeeper are the simulator's models of those servers.
const stores = {
  'Database row (SQLite behind a network), restarted'(world) {
    const driver = world.embedded()
    return [driver, () => driver.restart()]
  },
  'Redis (model), failover to a lagging replica'(world) {
    const driver = redisEngine(world, { lagMs: 1_000 })
    return [driver, () => driver.primary().kill()]
  },
  'ZooKeeper (model), leader killed'(world) {
    const driver = zookeeperEngine(world)
    return [driver, () => driver.leader().kill()]
  },
  'etcd (model), leader changed'(world) {
    const driver = etcdEngine(world)
    return [driver, () => driver.changeLeader()]
  },
  'Chubby-style service (three Raft members), each killed in turn'(world, { timers }) {
    const peers = { a: 'a:4100', b: 'b:4100', c: 'c:4100' }
    const secret = 'a secret that only this example uses'
    const members = Object.entries(peers).map(([id, listen]) =>
      world.machine(id).process('member', async (runtime) => {
        await clusterMember(runtime, { id, listen, peers, secret, folder: '/raft' })
        await new Promise(() => {})
      }),
    )
    async function fail() {
      for (const member of members) {
        member.kill()
        await sleep(timers, 3_000)
        member.restart()
      }
    }
    return [cluster({ members: Object.values(peers), secret }), fail]
  },
}

for (const [store, start] of Object.entries(stores)) {
  await inVirtualTime(async (world, runtime) => {
    const [leases, fail] = start(world, runtime)
    await sleep(runtime.timers, 5_000) // the servers start
    const open = (process) => world.node(runtime, { process, leases, observe: [] })
    const nodes = await Promise.all(['A', 'B'].map(open))
    // The models serve only this older form. On real servers, write `lock(node, 'invoice', { ttlMs }).tryAcquire('42')`.
    const tryLock = (node) => node.tryLock('invoice/42', { ttlMs: 60_000, waitMs: 0 })

    const first = await tryLock(nodes[0])
    await fail()
    await sleep(runtime.timers, 5_000)
    const second = await tryLock(nodes[1])
    const ofB = second === undefined ? 'B is refused.' : 'B gets it too: TWO HOLDERS.'
    console.log(
      `${store}:\n  A ${first.signal.aborted ? 'has lost' : 'still holds'} the lock. ${ofB}`,
    )
    await Promise.all(nodes.map((node) => node.stop()))
  })
}
console.log(
  '\nNotice: a lock survives only if the store made it durable or replicated it before it answered.',
)
