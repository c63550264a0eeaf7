/** Long reasons never stop the work, and keys that UTF-8 would merge stay apart or are rejected. */
import { createHash } from 'node:crypto'
import { DatabaseSync } from 'node:sqlite'
import { promisify } from 'node:util'
import 'express-session'
import { expect, it } from 'vitest'
import { lock } from '../../src/api/coordination.ts'
import { aggregate, cache, dht, keyspace, searchIndex, store } from '../../src/api/data.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { job, workflow } from '../../src/api/jobs.ts'
import { queue } from '../../src/api/messaging.ts'
import { limiter, tokenBucket } from '../../src/api/resilience.ts'
import { expressSessionStore, fastifySessionStore, keyvStore } from '../../src/api/stores.ts'
import { idempotency, participant, saga, tcc } from '../../src/api/transactions.ts'
import { refuse } from '../../src/core/errors/errors.ts'
import { withNode } from '../../src/testing/with-node.ts'

const nothing = () => {}
const longReason = `declined \0\ud83d${'😀'.repeat(400_000)}`
const no = () => refuse(longReason)

/** Each returns the stored reason. */
const reasons = {
  async saga(node) {
    const place = saga(node, 's')
      .step('a', { run: nothing, compensate: nothing })
      .step('b', { run: no })
    const end = await place.run({})
    expect(end.status).toBe('rolled-back')
    return end.reason
  },
  async 'cancel of a saga'(node) {
    const place = saga(node, 's').step('a', { run: nothing })
    await place.cancel('1', longReason)
    return (await place.run({}, { id: '1' })).reason
  },
  async tcc(node) {
    const step = { try: no, confirm: nothing, cancel: nothing }
    return (await tcc(node, 't', { version: 1 }).step('a', step).run({})).reason
  },
  async participant(node) {
    const [database, holds] = [sqlite(new DatabaseSync(':memory:')), participant(node, 'p')]
    const apply = () => database.transaction((tx) => ({ result: holds.apply(tx, '1', no) }))
    await apply()
    return (await apply()).result.message
  },
  async job(node) {
    const mails = job(node, 'j')
    mails.consume(no)
    await node.start()
    return (await mails.run({})).error.message
  },
}

for (const [name, storedReason] of Object.entries(reasons)) {
  it(
    `${name} shortens a long reason`,
    withNode(async ({ node }) => {
      const reason = await storedReason(node)
      expect(reason).toMatch(/declined [^\0]{100,1000}…$/)
      expect(reason.isWellFormed()).toBe(true)
    }),
  )
}

/** For features with `set` and `get`. */
const valuesOf = (feature) => async (key) => {
  const isNew = (await feature.get(key)) == null
  await feature.set(key, { cookie: {} })
  return isNew
}
const sessionsOf = ({ get, set }) => valuesOf({ get: promisify(get), set: promisify(set) })

/** Each gives a function that uses a key, and says whether it was new. */
const keyed = {
  expressSessionStore: (node) => sessionsOf(expressSessionStore(node, 's')),
  fastifySessionStore: (node) => sessionsOf(fastifySessionStore(node, 's')),
  keyvStore: (node) => valuesOf(keyvStore(node, 'k')),
  store: (node) => valuesOf(store(node, 's')),
  cache: (node) => valuesOf(cache(node, 'c', { freshMs: 60_000 })),
  dht: (node) => valuesOf(dht(node, 'd', { copies: 1 })),
  keyspace(node) {
    const members = [node.runtime.identity.process]
    return valuesOf(
      keyspace(node, 'k', { members, copies: 1, folder: '/k', consistency: 'causal' }),
    )
  },
  lock: (node) => async (key) => (await lock(node, 'l').tryAcquire(key)) !== undefined,
  limiter(node) {
    const rate = tokenBucket({ count: 1, everyMs: 60_000 })
    return async (key) => (await limiter(node, 'l', { rate, outage: 'allow' }).take(key)).allowed
  },
  'id of a job': (node) => async (id) => (await job(node, 'j').begin(1, { id })).isNew,
  'unique key': (node) => async (key) => (await job(node, 'j').begin(1, { unique: { key } })).isNew,
  'id of a run': (node) => async (id) =>
    (await workflow(node, 'w', nothing).begin(1, { id })).isNew,
  'id of a message': (node) => async (id) => {
    const orders = queue(node, 'q')
    const before = (await orders.stats()).waiting
    await orders.send(1, { id })
    return (await orders.stats()).waiting > before
  },
  idempotency: (node) => async (key) =>
    (await idempotency(node, 'i', { ttlMs: 60_000 }).run(key, 1, () => 1)).status === 'executed',
  aggregate(node) {
    const counts = aggregate(node, 'a', { initial: 0, apply: (count) => count + 1 })
    return async (key) => (await counts.run(key, () => [1])).state === 1
  },
  search(node) {
    const index = searchIndex(node, 'i', { fields: { title: 'text' } })
    return async (id) => {
      const before = (await index.find('')).hits.length
      await index.set(id, { title: 'soap' })
      return (await index.find('')).hits.length > before
    }
  },
}

for (const [name, define] of Object.entries(keyed)) {
  it(
    `${name} keeps keys with lone surrogates apart`,
    withNode(async ({ node }) => {
      const use = define(node)
      expect([await use('plain'), await use('plain')]).toEqual([true, false])
      for (const stem of ['id', 'x'.repeat(190), 'x'.repeat(900)]) {
        for (const end of ['\ufffd', '\ud83d', '\ud83e']) {
          expect(await use(stem + end).catch(({ outcome }) => outcome === 'invalid')).toBe(true)
        }
      }
    }),
  )
}

it(
  'a session that 0.6 stored under a shared digest belongs to its own id only',
  withNode(async ({ node }) => {
    const sessions = expressSessionStore(node, 's')
    const [get, set, destroy] = [sessions.get, sessions.set, sessions.destroy].map((method) =>
      promisify(method),
    )
    const [ann, bob] = ['id\ud83d', 'id\ud83e']
    const key = `session:${createHash('sha256').update(ann).digest('base64url')}`
    const untilMs = node.runtime.clock.wallMs() + 60_000
    await store(node, 's').set(key, JSON.stringify([untilMs, ann, { cookie: {}, user: 'ann' }]))
    await set(bob, { cookie: {}, user: 'bob' })
    expect([(await get(ann)).user, (await get(bob)).user]).toEqual(['ann', 'bob'])
    await destroy(ann)
    expect([await get(ann), (await get(bob)).user]).toEqual([null, 'bob'])
  }),
)
