/**
 * The workloads of `run.mjs`. `open({ node, api, value, transact })` returns one call of the feature, which gets a new key each time.
 * `bare` lists the plain statements that would do its job without the guarantees. A call covers `keys` keys, by default one.
 */
import { createHash } from 'node:crypto'
import { Hono } from 'hono'
import { untilHandled } from '../cost/workloads.mjs'

const freshMs = 60_000
const ttlMs = 10_000
const bulk = 500
const nothing = () => {}
const rate = (api) => api.tokenBucket({ count: 1_000_000, everyMs: 1_000 })

/** A call that ends when `consumer` has received what `send` sent. */
function delivery(consumer, value, send) {
  const { call, handled } = untilHandled((id) => send({ id, value }))
  consumer.consume(({ id }) => void handled(id), { concurrency: 32 })
  return call
}

/** The same route is timed without middleware, and counts as part of the bare engine. */
function route(value, ...middleware) {
  const app = new Hono().post('/', ...middleware, async (c) =>
    c.json((await c.req.json()).customer),
  )
  const body = JSON.stringify(value)
  return async (key) => {
    const headers = { 'Content-Type': 'application/json', 'Idempotency-Key': key }
    const response = await app.request('/', { method: 'POST', headers, body })
    if (!response.ok) throw new Error(await response.text())
    await response.text()
  }
}

export const workloads = {
  lock: {
    bare: 'increment remove',
    open({ node, api }) {
      const locks = api.lock(node, 'locks', { ttlMs })
      return (key) => locks.run(key, nothing)
    },
  },
  semaphore: {
    bare: 'increment remove',
    open({ node, api }) {
      const permits = api.semaphore(node, 'permits', { permits: 64, ttlMs })
      return () => permits.run('shared', nothing)
    },
  },
  'rate limit': {
    bare: 'increment',
    open: ({ node, api }) => api.limiter(node, 'limit', { rate: rate(api), outage: 'allow' }).take,
  },
  counter: {
    bare: 'increment',
    open({ node, api }) {
      const totals = api.counter(node, 'totals')
      return (key) => totals.add(key, 1)
    },
  },
  'counter with an id': {
    bare: 'increment',
    open({ node, api }) {
      const totals = api.counter(node, 'totals')
      return (key) => totals.add(key, 1, { id: key })
    },
  },
  'cache hit': {
    bare: 'hit',
    hasValue: true,
    open({ node, api, value }) {
      const values = api.cache(node, 'hits', { freshMs, load: () => value })
      return () => values.get('hit')
    },
  },
  'cache miss': {
    bare: 'read write',
    hasValue: true,
    open: ({ node, api, value }) => api.cache(node, 'misses', { freshMs, load: () => value }).get,
  },
  'cache set': {
    bare: 'write',
    hasValue: true,
    open({ node, api, value }) {
      const values = api.cache(node, 'sets', { freshMs })
      return (key) => values.set(key, value)
    },
  },
  'bulk cache set': {
    bare: 'write',
    keys: bulk,
    open({ node, api, value }) {
      const values = api.cache(node, 'bulk', { freshMs })
      return (keys) => Promise.all(keys.map((key) => values.set(key, value)))
    },
  },
  'cold getAll': {
    bare: 'read write',
    keys: bulk,
    open({ node, api, value }) {
      const loadAll = (keys) => new Map(keys.map((key) => [key, value]))
      return api.cache(node, 'cold', { freshMs, loadAll }).getAll
    },
  },
  queue: {
    bare: 'write hit remove',
    hasValue: true,
    open({ node, api, value }) {
      const messages = api.queue(node, 'messages')
      return delivery(messages, value, (message) => messages.send(message))
    },
  },
  topic: {
    bare: 'write hit',
    hasValue: true,
    open({ node, api, value }) {
      const events = api.topic(node, 'events')
      return delivery(events.group('all'), value, (event) => events.send(event, { key: event.id }))
    },
  },
  outbox: {
    bare: 'write hit remove write hit remove',
    hasValue: true,
    notOn: ['SQLite', 'Redis'],
    open({ node, api, value, transact }) {
      const messages = api.queue(node, 'relayed')
      const outbox = api.outbox(node, 'outbox')
      return delivery(messages, value, (one) => transact((tx) => outbox.send(tx, messages, one)))
    },
  },
  inbox: {
    bare: 'transaction increment',
    notOn: ['SQLite', 'Redis'],
    open({ node, api, transact }) {
      const inbox = api.inbox(node, 'inbox')
      return (key) => transact((tx) => inbox.first(tx, key))
    },
  },
  'transactional message': {
    bare: 'write increment write hit remove',
    hasValue: true,
    open({ node, api, value }) {
      const to = api.queue(node, 'prepared')
      const paid = api.transactionalMessage(node, 'paid', { to, checkBack: () => 'commit' })
      return delivery(to, value, (message) => paid.send(message, nothing, { id: message.id }))
    },
  },
  job: {
    bare: 'write hit remove',
    hasValue: true,
    open({ node, api, value }) {
      const jobs = api.job(node, 'jobs')
      return delivery(jobs, value, (input) => jobs.begin(input))
    },
  },
  workflow: {
    bare: 'write increment increment increment increment',
    hasValue: true,
    open({ node, api, value }) {
      const runs = api.workflow(node, 'runs', {}, async (_, flow) => {
        for (const step of 'abc') await flow.step(step, () => step)
      })
      return () => runs.run(value)
    },
  },
  schedules: {
    bare: 'write',
    open({ node, api, value }) {
      const digests = api.schedules(node, 'digests', { to: api.job(node, 'digest') })
      return (key) => digests.set(key, { cron: '0 8 1 1 *', timeZone: 'UTC', input: value })
    },
  },
  saga: {
    bare: 'write increment increment increment',
    hasValue: true,
    open({ node, api, value }) {
      const step = { run: nothing, compensate: nothing }
      const saga = api.saga(node, 'saga', { version: 1 }).step('a', step).step('b', step)
      const sagas = saga.step('c', { run: nothing, pivot: true })
      return (id) => sagas.run(value, { id })
    },
  },
  TCC: {
    notOn: ['Redis'],
    bare: 'write increment increment',
    hasValue: true,
    open({ node, api, value }) {
      const step = { try: nothing, confirm: nothing, cancel: nothing }
      const bookings = api.tcc(node, 'tcc', { version: 1 }).step('a', step).step('b', step)
      return (id) => bookings.run(value, { id })
    },
  },
  idempotency: {
    bare: 'digest increment increment',
    hasValue: true,
    open({ node, api, value }) {
      const charges = api.idempotency(node, 'charges', { ttlMs })
      return (key) => charges.run(key, value, () => key)
    },
  },
  'idempotent middleware': {
    bare: 'route increment increment',
    hasValue: true,
    open: ({ node, api, value }) =>
      route(value, api.idempotent(api.idempotency(node, 'requests', { ttlMs }))),
  },
  'limited middleware': {
    bare: 'route increment',
    open({ node, api, value }) {
      const limiter = api.limiter(node, 'requests', { rate: rate(api), outage: 'allow' })
      const keyOf = (c) => c.req.header('Idempotency-Key')
      return route(value, api.limited(limiter, keyOf))
    },
  },
}

/** What the words of `bare` mean. Each takes a list of keys. */
export async function bareSteps({ bare, transact }, value) {
  await bare.writeAll(['hit'], value)
  const request = route(value)
  return {
    hit: () => bare.readAll(['hit']),
    read: bare.readAll,
    write: (keys) => bare.writeAll(keys, value),
    increment: ([key]) => bare.increment(`total-${key}`),
    remove: ([key]) => bare.remove(key),
    digest: () => createHash('sha256').update(JSON.stringify(value)).digest(),
    transaction: () => transact(nothing),
    route: ([key]) => request(key),
  }
}
