/** Self-healing: a replica that keeps crashing is replaced, and quarantined when that does not help. */
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { agent, supervisor, workload } from 'holdfast/compute'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise, observe: [] })
const command = [process.execPath, '-e', 'process.exit(1)']
const resizer = workload(node, 'image-resizer', { command, copies: 1 })
agent(node, 'here', { allow: [command] }) // in real life: `npx holdfast agent` on each machine

// The default allows five restarts in a minute.
supervisor(node, 'shop', { workloads: [resizer], restartsMax: 0, everyMs: 2_000 })
node.on('workloadQuarantined', ({ name }) =>
  console.log(`It crashes, and so does its replacement. The supervisor quarantines ${name}.`),
)
console.log('Starting a program that exits at once.')
await node.start()

while ((await resizer.status()).copies[0]?.state !== 'quarantined') await sleep(20)
await node.stop()
console.log(
  '\nNotice: restarts cannot fix a bug. The supervisor ends the crash loop, and reports it for an operator.',
)
