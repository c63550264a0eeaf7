/** Load balancing: how four balancers spread 60 calls over three servers, one of which is slow. (simulated) */
import { sleep } from 'holdfast/runtime'
import {
  client,
  consistentHash,
  leastConnections,
  procedure,
  roundRobin,
  serve,
  service,
  smoothWeighted,
} from 'holdfast/services'
import { inVirtualTime } from 'holdfast/testing'

const carts = service('carts', { procedures: { where: procedure({ idempotent: true }) } })
const servers = {
  large: { weight: 4, delayMs: 5 },
  small: { weight: 1, delayMs: 5 },
  slow: { weight: 1, delayMs: 2_000 },
}
const balancers = {
  'round robin': roundRobin(),
  'weighted 4:1:1': smoothWeighted(),
  'least connections': leastConnections(),
  'consistent hash of one key': consistentHash(),
}

await inVirtualTime(async (world, runtime) => {
  for (const [process, { weight, delayMs }] of Object.entries(servers)) {
    world.machine(process).process('server', async (own) => {
      const node = world.node(own, { process, listen: `${process}:7000`, tls: false })
      serve(
        node,
        carts,
        { where: () => sleep(own.timers, delayMs).then(() => process) },
        { weight },
      )
      await node.start()
      await new Promise(() => {})
    })
  }
  await sleep(runtime.timers, 2_000)

  for (const [title, balancer] of Object.entries(balancers)) {
    const node = world.node(runtime, { tls: false })
    const caller = client(node, carts, { timeoutMs: 10_000, balancer })
    const calls = []
    for (let call = 0; call < 60; call++) {
      calls.push(caller.where(undefined, { key: 'ada' }))
      await sleep(runtime.timers, 20)
    }
    const answers = await Promise.all(calls)
    const share = (name) => `${name} ${answers.filter((answer) => answer === name).length}`
    console.log(`${title}: ${Object.keys(servers).map(share).join(', ')}`)
    await node.stop()
  }
})
console.log(
  '\nNotice: only least connections reacts to the slow server. The others follow a fixed rule.',
)
