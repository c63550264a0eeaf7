/** Sessions: parallel requests lose nothing, a login changes the id, and one write logs out everywhere. */
import { randomUUID } from 'node:crypto'
import { holdfast } from 'holdfast'
import { central, jwt, sealedCookie, sessions } from 'holdfast/data'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const secrets = [randomUUID()] // in real life the same in all processes
const options = { idleMs: 1_800_000, owner: (data) => data.userId }

for (const store of [central(), sealedCookie({ secrets }), jwt({ issuer: 'shop', secrets })]) {
  const logins = sessions(node, store.store, { ...options, store })
  const guest = await logins.create({ cart: [] })
  const add = (sku) => logins.update(guest.id, (data) => ({ ...data, cart: [...data.cart, sku] }))
  await Promise.all(['soap', 'glass', 'rope'].map(add))

  const { id, data } = await logins.renew(guest.id, (data) => ({ ...data, userId: 'ann' }))
  await logins.deleteAll('ann')
  console.log(`${store.store}: ${data.cart.length} in the cart, then ${await logins.get(id)}`)
}
await node.stop()
