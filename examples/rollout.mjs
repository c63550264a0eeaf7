/** Canary release: a broken release is rolled back automatically, and a good one gets all users. */
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { client, procedure, rollout, serve, service } from 'holdfast/services'
import { otherwise } from './engine.mjs'

const prices = service('prices', { procedures: { ask: procedure({ idempotent: true }) } })
const nodes = []
const common = { namespace: 'examples', otherwise, observe: [] }
async function deploy(release, ask = () => release) {
  const host = holdfast({ ...common, process: release, release })
  serve(host, prices, { ask })
  nodes.push(host)
  await host.start()
  return host
}
const node = await deploy('1.0')
const shop = client(node, prices, { timeoutMs: 10_000 })
const canary = rollout(node, 'prices', {
  service: prices,
  percents: [25, 100], // of the users; blue-green is [100]
  everyMs: 100,
  callsMin: 30,
  healthy: (next, present) => next.errorShare <= present.errorShare + 0.1,
})
async function rollOut(release, ask) {
  const { id } = await canary.begin({ release })
  await deploy(release, ask)
  for (let user = 0; (await canary.find(id)).status === 'running'; user++) {
    shop.ask(undefined, { key: `user-${user}` }).catch(() => {})
    await sleep(1)
  }
  console.log(
    `Release ${release} starts with 25% of the users. Result: ${(await canary.wait(id)).status}`,
  )
}
console.log('Release 1.0 serves all users. Release 1.1 fails every call, and 1.2 works.')
await rollOut('1.1', () => Promise.reject(new Error('a bug')))
await rollOut('1.2')
console.log('Users are now served by', await shop.ask(undefined, { key: 'ada' }))
await Promise.all(nodes.map((one) => one.stop()))
console.log(
  "\nNotice: the callers measure the errors of each release, so the bug reached only the canary's share of the users.",
)
