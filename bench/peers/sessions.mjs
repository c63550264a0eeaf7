// Sessions on one Redis, beside express-session's store.
// An instance has: create(userId) → id, request(id) → data, add(id, item), logout(userId).
//
// A request is two reads in a row. In a profile of the whole run, socket writes and garbage
// collection take the most time, an eighth each.
import { randomUUID } from 'node:crypto'
import { RedisStore } from 'connect-redis'
import { holdfast } from 'holdfast'
import { central, jwt, sealedCookie, sessions } from 'holdfast/data'
import { redis } from 'holdfast/drivers/redis'
import { Redis } from 'ioredis'
import { createClient } from 'redis'
import { bench, check, load, now, redisServer, version } from './lib.mjs'

const server = await redisServer()
const client = new Redis(server.port)
const peerClient = await createClient({
  url: `redis://127.0.0.1:${server.port}`,
  database: 1,
}).connect()
const node = holdfast({ namespace: 'bench', records: redis(client), observe: [] })
const secrets = [randomUUID()]
const times = (length, make) => Promise.all(Array.from({ length }, (_, index) => make(index)))

function ours(store) {
  const logins = sessions(node, store.store, {
    idleMs: 1_800_000,
    owner: (data) => data.userId,
    store,
  })
  const instance = {
    create: async (userId) => (await logins.create({ userId, cart: [] })).id,
    request: async (id) => (await logins.get(id))?.data,
    add: (id, item) => logins.update(id, (data) => ({ ...data, cart: [...data.cart, item] })),
    logout: logins.deleteAll,
  }
  return { name: `holdfast ${store.store}`, version: version('holdfast'), open: () => instance }
}

/** The calls that express-session makes: `get` before a request, and `touch` or `set` after it. */
const store = new RedisStore({ client: peerClient, ttl: 1_800, scanCount: 1_000 })
const peer = {
  name: 'connect-redis',
  version: version('connect-redis'),
  open: () => ({
    async create(userId) {
      const id = randomUUID()
      await store.set(id, { userId, cart: [] })
      return id
    },
    async request(id) {
      const data = await store.get(id)
      if (data) await store.touch(id, data)
      return data
    },
    async add(id, item) {
      const data = await store.get(id)
      await store.set(id, { ...data, cart: [...data.cart, item] })
    },
    async logout(userId) {
      for (const one of await store.all()) if (one.userId === userId) await store.destroy(one.id)
    },
  }),
}

const floor = {
  name: 'one GET',
  floor: true,
  skip: ['kept of 50 parallel changes', 'logout everywhere'],
  open: () => ({
    create: (userId) => client.set(userId, JSON.stringify({ userId, cart: [] })).then(() => userId),
    request: async (id) => JSON.parse(await client.get(id)),
  }),
}

const requests = {
  metric: 'requests, 64 at a time',
  unit: 'per second',
  async run({ create, request }, ms) {
    const ids = await times(64, (lane) => create(`reader-${lane}`))
    return load(ms, 64, async (lane) => check(await request(ids[lane]), 'the session is there'))
  },
}
const parallel = {
  metric: 'kept of 50 parallel changes',
  unit: 'changes',
  async run({ create, request, add }) {
    const id = await create('ann')
    await times(50, (item) => add(id, item))
    return { value: (await request(id)).cart.length }
  },
}
const logout = {
  metric: 'logout everywhere',
  unit: 'ms',
  better: 'lower',
  async run({ create, request, logout }) {
    const id = await create('bob')
    const startMs = now()
    await logout('bob')
    const value = now() - startMs
    check(!(await request(id)), 'the session has ended')
    return { value }
  },
}

const stored = 10_000

async function fill({ open }) {
  const { create } = open()
  let made = 0
  await times(512, async () => {
    while (made < stored) await create(`user-${made++}`)
  })
}

const main = ours(central())
const tokens = [sealedCookie({ secrets }), jwt({ issuer: 'bench', secrets })].map(ours)
for (const contestant of [main, peer]) await fill(contestant)
await bench({
  subject: `${stored} sessions`,
  contestants: [floor, peer, main, ...tokens],
  measures: [requests, parallel, logout],
  seconds: 0.3,
})

await node.stop()
client.disconnect()
peerClient.destroy()
await server.stop()
