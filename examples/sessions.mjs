/** Sessions: a login kept in one server's memory is unknown to the next; a central store, a cookie or a JWT is not. */
import { randomUUID } from 'node:crypto'
import { holdfast } from 'holdfast'
import { central, jwt, sealedCookie, sessions } from 'holdfast/data'
import { otherwise } from './engine.mjs'

const nodes = ['web-1', 'web-2'].map((process) =>
  holdfast({ namespace: 'examples', process, otherwise }),
)
const secrets = [randomUUID()] // the same on all servers
const options = { idleMs: 1_800_000, owner: (data) => data.userId }
const who = (data) => data?.userId ?? 'nobody'

console.log('Ann logs in at web-1, and her next request goes to web-2.')
const memory = nodes.map(() => new Map())
memory[0].set('session-1', { userId: 'ann' })
console.log(`process memory: web-2 sees ${who(memory[1].get('session-1'))}`)

for (const store of [central(), sealedCookie({ secrets }), jwt({ issuer: 'shop', secrets })]) {
  const [first, second] = nodes.map((node) => sessions(node, store.store, { ...options, store }))
  const { id } = await first.create({ userId: 'ann' })
  const before = who((await second.get(id))?.data)
  await first.deleteAll('ann')
  const after = who((await second.get(id))?.data)
  console.log(`${store.store}: web-2 sees ${before}, and after "log out everywhere" ${after}`)
}
console.log(
  '\nNotice: process memory needs sticky routing. Tokens can be revoked only because each request also checks the store.',
)
await Promise.all(nodes.map((node) => node.stop()))
