/** Failure detection: how long a lease, phi-accrual heartbeats and SWIM take to notice a crash. (simulated) */
import { leased, membership, phiAccrual, swim } from 'holdfast/coordination'
import { sleep } from 'holdfast/runtime'
import { inVirtualTime } from 'holdfast/testing'

const detectors = {
  'A lease of 10 s in the registry': leased({ ttlMs: 10_000 }),
  'Phi-accrual, with a heartbeat each second': phiAccrual({ everyMs: 1_000, threshold: 8 }),
  'SWIM, with a probe each second and gossip': swim({ everyMs: 1_000 }),
}

for (const [title, detector] of Object.entries(detectors)) {
  await inVirtualTime(async (world, runtime) => {
    const groups = {}
    const [, , victim] = ['a', 'b', 'c'].map((process) =>
      world.machine(process).process('worker', async (own) => {
        const listen = `${process}:7000`
        const node = world.node(own, { process, listen, tls: false, observe: [] })
        groups[process] = membership(node, 'workers', { detector })
        await groups[process].join()
        await node.start()
        await new Promise(() => {})
      }),
    )
    await sleep(runtime.timers, 20_000)
    const seenByA = () =>
      groups.a.current().find(({ process }) => process === 'c')?.state ?? 'removed'

    let state = seenByA()
    console.log(`${title}:\n  a sees c as ${state}, and then c is killed`)
    victim.kill()
    for (let seconds = 1; state !== 'removed'; seconds++) {
      await sleep(runtime.timers, 1_000)
      if (seenByA() !== state) console.log(`  after ${seconds} s: ${seenByA()}`)
      state = seenByA()
    }
  })
}
console.log(
  '\nNotice: no detector can tell a crash from a slow network. Suspicion gives a slow member time to answer.',
)
