/**
 * The same operations in a store of each size. A new node measures each size, so its heap holds nothing of the fill. On
 * SQLite, RSS includes the page cache that the fill has used.
 *
 * A store has `fill(engine)`, which returns `grow(from, to)`, and `open(node, size)`, which returns its operations by name.
 * Each resolves with the number of operations that it has done.
 */
import { lock } from 'holdfast/coordination'
import { central, searchIndex, sessions } from 'holdfast/data'
import { saga } from 'holdfast/transactions'
import { z } from 'zod'
import { documents, jobs, records } from './copies.mjs'
import { check, measure, memory, nodeOn, repeat, tally } from './measure.mjs'
import { work } from './work.mjs'

async function withNode(engine, define, use) {
  const node = nodeOn(engine)
  const defined = define(node)
  await node.start()
  return use(defined).finally(() => node.stop())
}

const seedSize = 5_000

/** Holdfast writes the first items, and the others are copies of them. */
const copied = (copies, define, write) => async (engine) => {
  await withNode(engine, define, (defined) => repeat(seedSize, 500, (n) => write(defined, n)))
  const copy = await copies[engine.name](engine)
  return (from, to) => copy(Math.max(1, Math.ceil(from / seedSize)), Math.ceil(to / seedSize) - 1)
}

const sent = (feature) => (engine) => (from, to) =>
  withNode(engine, work[feature], (one) => one.sendMany(to - from))

const waiting = (feature, copies = {}) => ({
  fill: (engine) =>
    (engine.name in copies ? copied(copies, work[feature], (one) => one.send()) : sent(feature))(
      engine,
    ),
  open(node, size, engine) {
    const { send, consume, waiting } = work[feature](node)
    /** Each handler sends the next message, so the queue keeps its length. */
    async function cycle(count, concurrency) {
      const handled = tally()
      const consumer = consume(() => send().then(handled.add), { concurrency })
      await handled.reached(count)
      await consumer.stop()
      return handled.count()
    }
    return {
      'send and handle, 64 at a time': () => cycle(20_000, 64),
      'send and handle, one at a time': () => cycle(1_000, 1),
      'start a node and send one': () =>
        repeat(5, 1, () => withNode(engine, work[feature], (one) => one.send())),
      stats: () => repeat(5, 1, async () => check((await waiting()) >= size, `${size} wait`)),
    }
  },
})

const orders = (node) =>
  saga(node, 'order', { version: 1, concurrency: 500 })
    .step('reserve', { run: () => 1, compensate() {} })
    .step('pay', { run: () => 2 })

const sagas = {
  fill: copied(records, orders, (order, n) => order.run(n, { id: `order-${n}` })),
  open(node) {
    const order = orders(node)
    const run = async (n) => check((await order.run(n)).status === 'committed', 'a saga commits')
    return {
      'run, 64 at a time': () => repeat(3_000, 64, run),
      'run, one at a time': () => repeat(300, 1, run),
      find: () =>
        repeat(seedSize, 64, async (n) =>
          check(await order.find(`order-${n}~1`), 'a copy is found'),
        ),
    }
  },
}

const logins = (node) =>
  sessions(node, 'login', { idleMs: 7_200_000, owner: (data) => data.userId, store: central() })

const storedSessions = {
  fill: copied(records, logins, (login, n) => login.create({ userId: `user-${n}`, cart: [] })),
  open(node) {
    const login = logins(node)
    const ids = []
    const count = 2_000
    async function create(n) {
      ids[n] = (await login.create({ userId: `user-${n}-new`, cart: [] })).id
    }
    return {
      'create, 64 at a time': () => repeat(count, 64, create),
      'request, 64 at a time': () =>
        repeat(5 * count, 64, async (n) =>
          check(await login.get(ids[n % count]), 'a session is found'),
        ),
      'log out everywhere': () => repeat(count, 64, (n) => login.deleteAll(`user-${n}-new`)),
    }
  },
}

const articles = (node) =>
  searchIndex(node, 'articles', {
    schema: z.object({ title: z.string(), body: z.string() }),
    fields: { title: 'text', body: 'text' },
  })
/** Twelve words by Zipf's law: `w10` is in a tenth of the documents. */
const bodyOf = (n) =>
  Array.from({ length: 12 }, (_, at) => {
    const fraction = (n * Math.sqrt(2 + at + at / 7)) % 1
    return `w${Math.floor(20_000 ** fraction)}`
  }).join(' ')

const searchDocuments = {
  engines: ['SQLite', 'Postgres'],
  fill: copied(documents, articles, (index, n) =>
    index.set(`seed-${n}`, { title: 'article', body: bodyOf(n) }),
  ),
  open(node, size) {
    const index = articles(node)
    const finds = async (query) =>
      check((await index.find(query)).hits.length > 0, `"${query}" matches`)
    // Ten documents share a word of their own.
    const lotOf = (n) => `lot${size}x${Math.floor(n / 10)}`
    return {
      'index, 500 at a time': () =>
        repeat(2_000, 500, (n) => index.set(`${size}-${n}`, { title: lotOf(n), body: bodyOf(n) })),
      'find a rare and a common word': () =>
        repeat(200, 1, (n) => finds(`${lotOf(10 * n)} ${bodyOf(10 * n).split(' ')[0]}`)),
      'find a word of every tenth document': () => repeat(3, 1, () => finds('w10')),
    }
  },
}

/** A hundredth of the size waits for one lock. */
const lockWaiters = {
  unit: 0.01,
  fill: () => () => {},
  open(node, size) {
    const line = lock(node, 'line', { ttlMs: 30_000 })
    return {
      'hand over': () =>
        repeat(size + 2_000, size, async () => (await line.acquire('one')).release()),
    }
  },
}

export const stores = {
  messages: waiting('messages'),
  jobs: waiting('jobs', jobs),
  sagas,
  sessions: storedSessions,
  documents: searchDocuments,
  'lock waiters': lockWaiters,
}

export async function sizes(engine, feature, settings, report) {
  const { fill, open, unit = 1 } = stores[feature]
  const grow = await fill(engine)
  let filled = 0
  for (const size of settings.sizes.map((whole) => Math.ceil(whole * unit))) {
    await grow(filled, size)
    filled = size
    await engine.settle()
    const measureAll = async (operations) => {
      for (const [operation, run] of Object.entries(operations)) {
        const cost = await measure(engine, run)
        report({
          feature,
          engine: engine.name,
          operation,
          size,
          ...cost,
          ...(await memory(engine)),
        })
      }
    }
    await withNode(engine, (node) => open(node, size, engine), measureAll)
  }
}
