/** Scheduling: replicas are placed on machines that have capacity, and move when a machine leaves. */
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { agent, workload } from 'holdfast/compute'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise, observe: [] })
const server =
  'http.createServer((_, answer) => answer.end()).listen(process.env.PORT, "127.0.0.1")' // in a pod, leave out the host
const command = [process.execPath, '-e', server]
const health = { path: '/', everyMs: 5_000 }
const web = workload(node, 'web', {
  command,
  copies: 2,
  needs: { cpu: 0.5, memoryMb: 256 },
  health,
})

// In real life each machine runs `npx holdfast agent`.
const small = agent(node, 'small', { allow: [command], offers: { memoryMb: 300 } })
await node.start()
while ((await web.status()).ready < 1) await sleep(20)
console.log('Two replicas need 256 MB each, and the machine "small" offers 300 MB.')
console.log('One runs. The other waits, because', (await web.status()).waiting)

await small.stop()
agent(node, 'large', { allow: [command], offers: { memoryMb: 1_000 } })
while ((await web.status()).ready < 2) await sleep(20)
console.log(
  '"small" leaves and "large" joins. The replicas now run on:',
  ...(await web.status()).copies.map((copy) => copy.agent),
)
await node.stop()
console.log(
  '\nNotice: you declare the replicas and their needs. The scheduler keeps making that true as machines change.',
)
