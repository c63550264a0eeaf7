/** Locks by store: the server that granted a lock fails. Does a second process get the same lock? (simulated) */
import { lock } from 'holdfast/coordination'
import { cluster, clusterMember } from 'holdfast/drivers/cluster'
import { sleep } from 'holdfast/runtime'
import { inVirtualTime } from 'holdfast/testing'

function loseMachine(world, durability) {
  const driver = world.embedded({ durability })
  function fail() {
    const machine = world.machine(driver.machines[0])
    machine.crash()
    machine.restart()
  }
  return [driver, fail]
}

// Each returns a driver, and the fault.
const stores = {
  'A database that syncs before it answers, power cut': (world) => loseMachine(world, 'full'),
  'A store that answers first (as Redis does before it replicates), power cut': (world) =>
    loseMachine(world, 'relaxed'),
  'Three Raft members (a quorum, as in etcd, ZooKeeper and Chubby), each killed in turn'(
    world,
    { timers },
  ) {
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
    const nodes = ['A', 'B'].map(open)
    const tryLock = (node) => lock(node, 'invoice', { ttlMs: 60_000 }).tryAcquire('42')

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
