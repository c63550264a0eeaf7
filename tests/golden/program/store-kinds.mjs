/**
 * What the ports store. A kind's `write` returns facts for its `read`, whose result must equal `expected`.
 * Once a release has written a kind, its name and what it expects must not change; add another kind.
 */
import assert from 'node:assert/strict'
import { createServer } from 'node:http'
import { refuse } from 'holdfast'
import { schedule } from 'holdfast/compute'
import { configuration, counter, leased, lock, membership, sequence } from 'holdfast/coordination'
import { central, searchIndex, sessions } from 'holdfast/data'
import { queue, topic, webhook } from 'holdfast/messaging'
import { limiter, tokenBucket } from 'holdfast/resilience'
import { idempotency, saga, tcc } from 'holdfast/transactions'
import { evictHolders } from './crash-site.mjs'
import { all, gate, until, yearMs } from './waiting.mjs'

const text = 'Grüße 肥皂 🐙 \\ \' "'
const one = { concurrency: 1 }
const secrets = ['0123456789abcdef'.repeat(4)]

/** Their queues have no keys, and they are written live, so a short delay is enough. */
const brokers = ['rabbitmq', 'nats']
const keyed = (engine, key) => (brokers.includes(engine) ? {} : { key })
/** Their records have no due times. */
const withoutDue = ['etcd', 'zookeeper']

/** Receives `count` messages. */
async function receive(source, count, options = one) {
  const got = []
  source.consume((payload) => void got.push(payload), options)
  await until(() => got.length >= count)
  return got
}

const messages = {
  'waiting messages': {
    needs: ['queues'],
    expected: [1, 2, 3, 4, 5].map((n) => ({ n, text })),
    define({ node, engine }) {
      const orders = queue(node, 'orders')
      return {
        async write() {
          for (let n = 1; n <= 5; n++) await orders.send({ n, text }, keyed(engine, 'customer-7'))
        },
        read: () => receive(orders, 5),
      }
    },
  },
  'delayed messages': {
    needs: ['queues'],
    expected: { soon: ['soon'], later: true },
    define({ node, engine }) {
      const laterMs = brokers.includes(engine) ? 3_600_000 : 50 * yearMs
      const reminders = queue(node, 'reminders')
      return {
        async write() {
          await reminders.send('soon', { delayMs: 2_000 })
          await reminders.send('later', { id: 'later', delayMs: laterMs })
        },
        read: async () => ({
          soon: await receive(reminders, 1),
          later: await reminders.cancel('later'),
        }),
      }
    },
  },
  'messages in flight': {
    needs: ['queues'],
    expected: ['first', 'second'],
    define({ node, mode, engine }) {
      const [shipments, handler] = [queue(node, 'shipments'), gate(mode)]
      return {
        async write() {
          await shipments.send('first', keyed(engine, 'k'))
          await shipments.send('second', keyed(engine, 'k'))
          shipments.consume(handler.pass, { ...one, ttlMs: 5_000 })
          await handler.reached()
        },
        read: () =>
          receive(shipments, 2).then((got) => (brokers.includes(engine) ? got.sort() : got)),
      }
    },
  },
  'dead letters': {
    needs: ['queues'],
    expected: { dead: [['dead-1', 'no such customer']], redriven: [{ text }] },
    define({ node }) {
      const failing = queue(node, 'failing')
      return {
        async write() {
          failing.consume(() => refuse('no such customer'), one)
          await failing.send({ text }, { id: 'dead-1' })
          await until(async () => (await failing.stats()).dead === 1)
        },
        async read() {
          const dead = (await all(failing.deadLetters())).map(({ id, reason }) => [id, reason])
          await failing.redrive('all')
          return { dead, redriven: await receive(failing, 1) }
        },
      }
    },
  },
  'topic with positions': {
    needs: ['logs'],
    expected: { billing: ['second', 'third'], late: ['first', 'second', 'third'] },
    define({ node }) {
      const events = topic(node, 'events', { retainMs: 10 * yearMs, partitions: 2 })
      const group = (name) => events.group(name, { start: 'oldest' })
      return {
        async write() {
          const seen = []
          const consumer = group('billing').consume((event) => void seen.push(event), one)
          await events.send('first', { key: 'k' })
          await until(() => seen.length === 1)
          await consumer.stop()
          await events.send('second', { key: 'k' })
        },
        async read() {
          await events.send('third', { key: 'k' })
          return {
            billing: await receive(group('billing'), 2),
            late: await receive(group('late'), 3),
          }
        },
      }
    },
  },
  'encrypted messages': {
    needs: ['queues'],
    expected: [{ card: '4242' }],
    define({ newNode }) {
      const cards = queue(newNode({ namespace: 'vault', secrets }), 'cards')
      return { write: () => cards.send({ card: '4242' }), read: () => receive(cards, 1) }
    },
  },
  webhooks: {
    needs: ['records', 'queues'],
    // If its request in flight timed out twice, the next one would be five minutes later.
    isWrittenLast: true,
    expected: { delivered: 'delivered', inFlight: 'delivered', received: ['in-flight'] },
    async define({ node, mode, webhookPort }, facts) {
      const [received, receiver] = [[], gate(mode)]
      const server = createServer(async ({ headers }, response) => {
        received.push(headers['webhook-id'])
        if (headers['webhook-id'] === 'in-flight') await receiver.pass()
        response.writeHead(204).end()
      })
      // The URL is stored, so the reader listens where the writer did.
      const port = facts?.port ?? webhookPort
      await new Promise((resolve) => server.listen(port, '127.0.0.1', resolve))
      const to = `http://127.0.0.1:${port}/hooks`
      const shipped = webhook(node, 'shipped', {
        secrets: [`whsec_${btoa('only for the golden stores')}`],
        allow: [`127.0.0.1:${port}`],
      })
      const status = async (id) => (await shipped.find(id))?.status
      return {
        async write() {
          await shipped.send({ text }, { to, id: 'delivered' })
          await until(async () => (await status('delivered')) === 'delivered')
          await shipped.send({ text }, { to, id: 'in-flight' })
          await receiver.reached()
          return { port }
        },
        async read() {
          await until(async () => (await status('in-flight')) !== 'waiting')
          return {
            delivered: await status('delivered'),
            inFlight: await status('in-flight'),
            received,
          }
        },
      }
    },
  },
}

const transactions = {
  sagas: {
    needs: ['records'],
    not: withoutDue,
    expected: {
      ended: { status: 'committed', results: { reserve: 'write', pay: 'write' } },
      halfDone: { status: 'committed', results: { reserve: 'write', pay: 'read' } },
      compensating: { status: 'rolled-back', reason: 'declined' },
      compensated: ['write'],
    },
    define({ node, mode }) {
      const [paying, undoing, compensated] = [gate(mode), gate(mode), []]
      const pay = {
        ended: () => mode,
        halfDone: paying.pass,
        compensating: () => refuse('declined'),
      }
      const place = saga(node, 'place', { version: 1 })
        .step('reserve', {
          run: () => mode,
          async compensate(_, { results }) {
            await undoing.pass()
            compensated.push(results.reserve)
          },
        })
        .step('pay', { run: ({ id }) => pay[id](), pivot: true })
      return {
        async write() {
          await place.run({ id: 'ended' }, { id: 'ended' })
          for (const id of ['halfDone', 'compensating']) await place.begin({ id }, { id })
          await Promise.all([paying.reached(), undoing.reached()])
        },
        async read() {
          const ends = {}
          for (const id of Object.keys(pay)) ends[id] = await place.wait(id)
          return { ...ends, compensated }
        },
      }
    },
  },
  'half-confirmed TCC': {
    needs: ['records'],
    not: ['redis', ...withoutDue],
    expected: { end: { status: 'committed', results: { seat: 'write' } }, confirmed: ['12a'] },
    define({ node, mode }) {
      const [confirming, confirmed] = [gate(mode), []]
      const book = tcc(node, 'book', { version: 1 }).step('seat', {
        try: () => mode,
        async confirm({ seat }) {
          await confirming.pass()
          confirmed.push(seat)
        },
        cancel() {},
      })
      return {
        write: () => book.begin({ seat: '12a' }, { id: 'booking' }).then(confirming.reached),
        read: async () => ({ end: await book.wait('booking'), confirmed }),
      }
    },
  },
  'idempotency answers': {
    needs: ['records'],
    not: withoutDue,
    expected: { status: 'replayed', response: { by: 'write', text } },
    define({ node, mode }) {
      const charges = idempotency(node, 'charge', { ttlMs: 10_000 })
      const charge = () => charges.run('request-1', { cents: 5 }, async () => ({ by: mode, text }))
      return { write: charge, read: charge }
    },
  },
}

const coordination = {
  'fencing tokens': {
    needs: ['leases'],
    expected: { hasGrown: true },
    define({ node, newStoppedNode, areLeasesHeld }, facts) {
      const define = (owner) => lock(owner, 'invoice', { ttlMs: 5_000 })
      const invoices = define(node)
      const acquire = () => invoices.acquire('42')
      return {
        write: async () => ({ token: String((await acquire()).token) }),
        async read() {
          const held = newStoppedNode ? define(newStoppedNode()) : invoices
          if (areLeasesHeld) await evictHolders(held, '42', [facts.token])
          return { hasGrown: (await acquire()).token > BigInt(facts.token) }
        },
      }
    },
  },
  'counters and sequences': {
    needs: ['records'],
    not: ['redis'], // it may lose its last writes, so Holdfast refuses them there
    expected: { stock: '3', next: '11' },
    define({ node }) {
      const [stock, numbers] = [counter(node, 'stock'), sequence(node, 'customer', { step: 10 })]
      return {
        write: async () => void (await Promise.all([stock.add('soap', 3), numbers.next()])),
        read: async () => ({ stock: await stock.get('soap'), next: String(await numbers.next()) }),
      }
    },
  },
  'plain and encrypted configuration': {
    needs: ['records'],
    expected: [{ text }, { text }],
    define({ node, newNode }) {
      const both = [node, newNode({ namespace: 'bank', secrets })].map((owner) =>
        configuration(owner, 'pricing', { initial: { text: '' } }),
      )
      return {
        write: async () => void (await Promise.all(both.map((it) => it.update(() => ({ text }))))),
        read: () => both.map((it) => it.current()),
      }
    },
  },
  schedules: {
    needs: ['records'],
    not: withoutDue,
    expected: { resumes: true },
    define({ node, mode }, facts) {
      const [dues, second] = [[], gate(mode)]
      const run = ({ due }) => dues.push(due.getTime()) > 1 && second.pass()
      const options = { cron: '* * * * * *', timeZone: 'UTC', missed: 'all', ttlMs: 5_000, run }
      const report = schedule(node, 'report', options)
      return {
        write: () => second.reached().then(() => ({ interrupted: dues[1] })),
        async read() {
          await until(() => dues.length > 0)
          await report.stop()
          return { resumes: dues[0] === facts.interrupted || dues[0] - facts.interrupted }
        },
      }
    },
  },
  'members that crashed': {
    needs: ['registry'],
    expected: ['read'],
    define({ node, newStoppedNode, mode }) {
      const define = (owner) => membership(owner, 'tills', { detector: leased({ ttlMs: 5_000 }) })
      const tills = define(node)
      const joined = (group = tills) => group.current().map(({ metadata }) => metadata.by)
      return {
        write: async () => void (await tills.join({ by: mode })),
        async read() {
          if (newStoppedNode) {
            const stopped = newStoppedNode()
            const crashed = define(stopped)
            await stopped.start()
            assert.deepEqual(joined(crashed), ['write'])
          }
          await tills.join({ by: mode })
          await until(() => joined().includes(mode) && !joined().includes('write'))
          return joined()
        },
      }
    },
  },
  // A limit refills with the server's clock, so an old dump of a server only shows that its row is usable.
  'rate limits': {
    needs: ['rates'],
    expected: { allowed: true },
    define({ node, newStoppedNode }) {
      const rate = tokenBucket({ count: 5, everyMs: 3_600_000 })
      const define = (owner) => limiter(owner, 'calls', { rate, outage: 'refuse' })
      const calls = define(node)
      const take = async () => ({ allowed: (await calls.take('ann')).allowed })
      return {
        write: take,
        async read() {
          if (newStoppedNode) {
            const { remaining } = await define(newStoppedNode()).take('ann')
            assert.equal(remaining, 3)
          }
          return take()
        },
      }
    },
  },
}

const data = {
  sessions: {
    needs: ['records'],
    expected: { user: 'u-1', text },
    define({ node }, facts) {
      const logins = sessions(node, 'logins', { idleMs: 86_400_000, store: central() })
      return {
        write: async () => ({ id: (await logins.create({ user: 'u-1', text })).id }),
        read: async () => (await logins.get(facts.id))?.data,
      }
    },
  },
  'search index': {
    needs: ['search'],
    expected: ['soap-1'],
    define({ node }) {
      const products = searchIndex(node, 'products', { fields: { name: 'text' }, shards: 2 })
      const find = async () => (await products.find('kelp')).hits.map(({ id }) => id)
      return {
        async write() {
          await products.set('soap-1', { name: 'Kelp soap' })
          await products.set('soap-2', { name: 'Dish soap' })
          await until(async () => (await find()).length > 0)
        },
        read: find,
      }
    },
  },
}

export const kinds = { ...messages, ...transactions, ...coordination, ...data }
