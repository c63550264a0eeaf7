/**
 * How each feature of the contract comes to hold a value, and what an erasure must leave of it. A case is planted twice, for the
 * customer who is erased and for one who stays.
 */
import { setTimeout } from 'node:timers/promises'
import { gzipSync } from 'node:zlib'
import { expect } from 'vitest'
import { configuration, counter, lock } from '../../../src/api/coordination.ts'
import {
  aggregate,
  auditLog,
  cache,
  lru,
  searchIndex,
  sessions,
  store,
} from '../../../src/api/data.ts'
import { job, schedules, workflow } from '../../../src/api/jobs.ts'
import {
  inbox,
  outbox,
  queue,
  topic,
  transactionalMessage,
  webhook,
} from '../../../src/api/messaging.ts'
import { limiter, slidingWindow } from '../../../src/api/resilience.ts'
import {
  choreography,
  idempotency,
  mvcc,
  participant,
  remoteBranch,
  saga,
  tcc,
  transactionalStore,
} from '../../../src/api/transactions.ts'
import { type HoldfastNode, refuse } from '../../../src/index.ts'

export interface Customer {
  readonly id: string
  readonly email: string
}

export interface Setup {
  readonly node: HoldfastNode
  /** The application's own database. Absent on Redis. */
  readonly database
  /** Answers `/200` and `/410` with these statuses. */
  readonly receiver: string
  /** Counts the runs of the user's code. @returns its argument. */
  ran<Result>(result?: Result): Result
}

export interface Case {
  readonly engines?: readonly string[]
  /** By `feature name`, the reason why the value remains, or `erased`. */
  readonly expected: Record<string, string>
  define(setup: Setup): {
    plant(customer: Customer): Promise<unknown>
    /** After the erasure of this customer. No code of the user may run. */
    check?(customer: Customer): Promise<unknown>
  }
}

const sql = ['sqlite', 'postgres', 'mysql']
const once = { concurrency: 4, attemptsMax: 1 }
const reused = { code: 'id-reused' }
const until = (read: () => Promise<unknown>) => expect.poll(read, { interval: 20 })

async function listed(items: AsyncIterable<{ id: string }>, id: string): Promise<boolean> {
  for await (const item of items) if (item.id === id) return true
  return false
}

/** Their values must be gone from the store. */
export const erased: Record<string, Case> = {
  'key-value stores and their adapters': {
    expected: { 'store carts': 'erased' },
    define({ node }) {
      const carts = store(node, 'carts')
      const forms = (email: string) => ({
        plain: { email },
        map: new Map([[email, 1]]),
        bytes: Buffer.from(`to: ${email}`),
        gzip: gzipSync(JSON.stringify({ email })),
        nested: JSON.stringify({ note: JSON.stringify(`to\n${email}`) }),
      })
      return {
        async plant({ id, email }) {
          await carts.set(`by/${email}`, 1)
          for (const [form, value] of Object.entries(forms(email)))
            await carts.set(`${id}/${form}`, value)
        },
        async check({ id }) {
          for (const form of Object.keys(forms('')))
            expect(await carts.get(`${id}/${form}`), form).toBeUndefined()
        },
      }
    },
  },

  sessions: {
    expected: { 'session logins': 'erased' },
    define({ node }) {
      const logins = sessions(node, 'logins', { idleMs: 600_000, owner: ({ email }) => email })
      return {
        async plant({ email }) {
          await logins.create({ email })
          await logins.deleteAll(email)
          await logins.create({ email })
        },
        check: async ({ email }) => expect(await logins.list(email)).toEqual([]),
      }
    },
  },

  caches: {
    expected: { 'cache users': 'erased' },
    define({ node }) {
      const options = { freshMs: 600_000, outbox: false, near: lru({ entriesMax: 10 }) }
      const users = cache(node, 'users', { ...options, load: () => 'loaded again' })
      return {
        async plant({ id, email }) {
          await users.set(id, { email })
          await users.set(email, 1)
          await users.delete(`gone:${email}`)
          await users.get(id)
        },
        check: ({ id }) => until(() => users.get(id)).toBe('loaded again'),
      }
    },
  },

  jobs: {
    expected: { 'job mail': 'erased' },
    define({ node, ran }) {
      const mails = job(node, 'mail')
      mails.consume(async ({ email, hidden, isBad }, { progress, log }) => {
        ran()
        const address = email ?? [...hidden].reverse().join('')
        await log(`to ${address}`)
        if (isBad) throw new Error(`no mailbox for ${address}.`)
        if (email) await progress({ email })
        return email
      }, once)
      const hiddenOf = (email: string) => [...email].reverse().join('')
      return {
        async plant({ id, email }) {
          await mails.run({ email }, { id, tags: { email }, group: email })
          await mails.run({ hidden: hiddenOf(email) }, { id: `${id}-log` })
          await mails.run({ hidden: hiddenOf(email), isBad: true }, { id: `${id}-failed` })
          await mails.run({ email }, { id: `${id}-unique`, unique: { key: email } })
        },
        async check({ id, email }) {
          await expect(mails.begin({ email }, { id })).rejects.toMatchObject(reused)
          expect(await mails.retry(`${id}-failed`)).toBe(false)
          expect(await mails.find(`${id}-failed`)).toMatchObject({ status: 'failed' })
        },
      }
    },
  },

  workflows: {
    expected: { 'workflow order': 'erased', 'workflow shipping': 'erased' },
    define({ node, database, ran }) {
      const shipping = workflow(node, 'shipping', async (input) => input)
      const orders = workflow(node, 'order', async (_, flow) => {
        const email = await flow.waitForSignal('address')
        await flow.step('pay', () => void ran())
        if (database) await flow.transaction('book', database, () => email)
        await flow.run('ship', shipping, { email })
      })
      return {
        async plant({ id, email }) {
          await orders.begin(null, { id })
          await orders.signal(id, 'address', email)
          await orders.wait(id)
        },
        async check({ id }) {
          await expect(orders.begin(null, { id })).rejects.toMatchObject(reused)
          expect(await orders.find(id)).toMatchObject({ status: 'completed' })
        },
      }
    },
  },

  'queues and delivery': {
    expected: { 'queue orders': 'erased' },
    define({ node }) {
      const orders = queue(node, 'orders')
      orders.consume(() => refuse('no stock'), once)
      return {
        async plant({ id, email }) {
          await orders.send({}, { id, headers: { 'x-customer': email } })
          await until(() => listed(orders.deadLetters(), id)).toBe(true)
        },
      }
    },
  },

  topics: {
    expected: { 'topic placed': 'erased', 'queue placed.mail.dead': 'erased' },
    define({ node }) {
      const placed = topic(node, 'placed', { partitions: 1 })
      const group = placed.group('mail')
      group.consume(() => refuse('no address'), once)
      return {
        async plant({ id, email }) {
          await placed.send({ email }, { id })
          await until(() => listed(group.deadLetters(), id)).toBe(true)
        },
        async check() {
          const seen: string[] = []
          placed.group('late', { start: 'oldest' }).consume((_, { id }) => void seen.push(id), once)
          await placed.send({}, { id: 'last' })
          await until(async () => seen).toEqual(['jo', 'last'])
        },
      }
    },
  },

  'the outbox': {
    engines: sql,
    expected: { 'outbox events': 'erased' },
    define({ node, database, receiver }) {
      const to = remoteBranch(`${receiver}/409`)
      const events = outbox(node, 'events', { to })
      return {
        async plant({ id, email }) {
          await database.transaction((tx) => events.send(tx, to, { email }, { id }))
          await until(() => listed(events.deadLetters(), id)).toBe(true)
        },
      }
    },
  },

  'transactional messages': {
    expected: {},
    define({ node }) {
      const to = queue(node, 'payments')
      const received = new Set()
      to.consume(({ email }) => void received.add(email), once)
      const paid = transactionalMessage(node, 'paid', { to, checkBack: () => 'unknown' })
      return {
        async plant({ id, email }) {
          await paid.send({ email }, () => {}, { id })
          await until(async () => received.has(email)).toBe(true)
        },
      }
    },
  },

  webhooks: {
    expected: { 'webhook shipped': 'erased' },
    define({ node, receiver }) {
      const secrets = [`whsec_${'a'.repeat(32)}`]
      const shipped = webhook(node, 'shipped', { allow: [new URL(receiver).host], secrets })
      const send = ({ id, email }: Customer, status: number) =>
        shipped.send({ email }, { id: `${id}-${status}`, to: `${receiver}/${status}` })
      const statusOf = async (id: string) => (await shipped.find(id))?.status
      return {
        async plant(customer) {
          await Promise.all([send(customer, 200), send(customer, 410)])
          await until(() => statusOf(`${customer.id}-200`)).toBe('delivered')
          await until(() => statusOf(`${customer.id}-410`)).toBe('given-up')
        },
        async check(customer) {
          for (const status of [200, 410])
            await expect(send(customer, status)).rejects.toMatchObject(reused)
        },
      }
    },
  },

  sagas: {
    expected: { 'saga checkout': 'erased' },
    define({ node, ran }) {
      const checkout = saga(node, 'checkout').step('pay', { run: () => ran() })
      return {
        async plant({ id, email }) {
          await checkout.run({ email }, { id, tags: { email } })
          await checkout.run({ email, padding: 'x'.repeat(5_000) }, { id: `${id}-large` })
        },
        check: ({ id, email }) =>
          expect(checkout.run({ email }, { id })).rejects.toMatchObject(reused),
      }
    },
  },

  TCC: {
    engines: sql,
    expected: { 'transaction booking': 'erased', 'participant seats': 'erased' },
    define({ node, database, ran }) {
      const seats = participant(node, 'seats', { database })
      const booking = tcc(node, 'booking').step('seat', {
        try: ({ email }, { id }) =>
          database.transaction((tx) => seats.apply(tx, id, () => ran({ email }))),
        confirm() {},
        cancel() {},
      })
      return {
        plant: ({ id, email }) => booking.run({ email }, { id }),
        check: ({ id, email }) =>
          expect(booking.run({ email }, { id })).rejects.toMatchObject(reused),
      }
    },
  },

  participants: {
    engines: sql,
    expected: { 'participant stock': 'erased' },
    define({ node, database, ran }) {
      const stock = participant(node, 'stock', { database })
      const apply = ({ id, email }: Customer) =>
        database.transaction((tx) => stock.apply(tx, id, () => ran({ email, shelf: 7 })))
      return {
        plant: apply,
        check: async (customer) =>
          expect(await apply(customer)).toEqual({ email: '[erased]', shelf: 7 }),
      }
    },
  },

  choreography: {
    expected: { 'topic steps': 'erased' },
    define({ node }) {
      const from = topic(node, 'steps', { partitions: 1 })
      const deliveries = choreography(node, 'delivery', {
        from,
        id: ({ id }) => id,
        end: () => 'committed',
        timeoutMs: 60_000,
        overdue() {},
      })
      return {
        async plant(customer) {
          await from.send(customer)
          await until(async () => (await deliveries.find(customer.id))?.status).toBe('ended')
        },
      }
    },
  },

  idempotency: {
    expected: { 'idempotency charge': 'erased' },
    define({ node, database, ran }) {
      const charges = idempotency(node, 'charge', { ttlMs: 60_000, ...(database && { database }) })
      const charge = ({ id, email }: Customer) =>
        charges.run(id, {}, (attempt) => {
          ran()
          return database?.transaction((tx) => attempt.keep(tx, { email })) ?? { email }
        })
      return {
        plant: charge,
        check: (customer) =>
          expect(charge(customer)).rejects.toMatchObject({ code: 'refused', outcome: 'unknown' }),
      }
    },
  },
}

/** Their values must be listed with a reason. */
export const kept: Record<string, Case> = {
  jobs: {
    expected: { 'job later': 'unfinished', 'job welcome': 'prevents-repeat' },
    define({ node }) {
      const welcome = job(node, 'welcome')
      welcome.consume(() => {}, once)
      return {
        async plant({ id, email }) {
          await job(node, 'later').begin({ email }, { id, delayMs: 600_000 })
          await welcome.run(null, { id: `welcome:${email}` })
        },
      }
    },
  },
  'queues and delivery': {
    expected: { 'queue waiting': 'unfinished' },
    define: ({ node }) => ({ plant: ({ email }) => queue(node, 'waiting').send({ email }) }),
  },
  sagas: {
    expected: { 'saga refund': 'unfinished' },
    define({ node }) {
      const run = (_, { signal }) => setTimeout(600_000, undefined, { signal })
      const refund = saga(node, 'refund').step('pay', { run, compensate() {} })
      return { plant: ({ id, email }) => refund.begin({ email }, { id }) }
    },
  },
  schedules: {
    expected: { 'schedule digest': 'in-use' },
    define({ node }) {
      const digests = schedules(node, 'digest', { to: job(node, 'digest') })
      return {
        plant: ({ id, email }) => digests.set(id, { everyMs: 86_400_000, input: { email } }),
      }
    },
  },
  'transactional store': {
    engines: sql,
    expected: { 'transactional store ': 'in-use' },
    define({ node }) {
      const seats = transactionalStore(node, 'seats', { control: mvcc() })
      return { plant: ({ id, email }) => seats.run((tx) => tx.set(id, email)) }
    },
  },
  'event sourcing': {
    engines: sql,
    expected: { 'aggregate account': 'immutable' },
    define({ node }) {
      const accounts = aggregate(node, 'account', { initial: {}, apply: (_, event) => event })
      return { plant: ({ id, email }) => accounts.run(id, () => [{ email }]) }
    },
  },
  'audit log': {
    engines: sql,
    expected: { 'audit log refunds': 'immutable' },
    define({ node, database }) {
      const log = auditLog(node, 'refunds')
      return { plant: ({ email }) => database.transaction((tx) => log.append(tx, { email })) }
    },
  },
  inbox: {
    engines: sql,
    expected: { 'inbox seen': 'prevents-repeat' },
    define({ node, database }) {
      const seen = inbox(node, 'seen')
      return { plant: ({ email }) => database.transaction((tx) => seen.first(tx, email)) }
    },
  },
  search: {
    engines: ['sqlite', 'postgres'],
    expected: { 'search index people': 'in-use' },
    define({ node }) {
      const people = searchIndex(node, 'people', { fields: { email: 'text' } })
      return { plant: ({ id, email }) => people.set(id, { email }) }
    },
  },
  'ids and counters': {
    engines: sql,
    expected: { 'counter ': 'in-use' },
    define: ({ node }) => ({ plant: ({ email }) => counter(node, 'orders').add(email, 1) }),
  },
  'rate limits': {
    expected: { 'rate limit ': 'in-use' },
    define({ node }) {
      const logins = limiter(node, 'logins', {
        rate: slidingWindow({ count: 5, everyMs: 3_600_000 }),
        outage: 'allow',
      })
      return { plant: ({ email }) => logins.take(email) }
    },
  },
  locks: {
    expected: { 'lock ': 'in-use' },
    define({ node }) {
      const accounts = lock(node, 'accounts', { ttlMs: 60_000, fence: false })
      return { plant: ({ email }) => accounts.acquire(email) }
    },
  },
  configuration: {
    expected: { 'configuration ': 'in-use' },
    define({ node }) {
      const testers = configuration(node, 'testers', { initial: [] })
      return { plant: ({ email }) => testers.update((emails) => [...emails, email]) }
    },
  },
}

/** The other features, by the reason why they have no case. */
export const withoutCase: Record<string, readonly string[]> = {
  'they store what a feature with a case stores': [
    'two-phase commit',
    'three-phase commit',
    'remote branches',
    'framework adapters',
    'method decorators',
    'semaphores',
    'leader election',
    'encryption',
  ],
  'their records and tables are searched, and only listed': [
    'windows',
    'MapReduce',
    'learning',
    'SQL jobs',
    'workloads',
    'table changes',
    'barriers',
    'dynamic rules',
    'fencing',
    'the console',
  ],
  'their data is in files, in memory or in databases of the user, which the report calls not covered':
    [
      'backups',
      'logs',
      'consensus',
      'keyspaces',
      'gossip',
      'hash table',
      'snapshots',
      'cache coherence',
      'sharding',
      'resharding',
      'discovery',
      'membership',
    ],
  'they store no values': [
    'RPC',
    'interceptors',
    'streaming',
    'protocol endpoints',
    'gateway',
    'load balancing',
    'resilience policies',
    'isolation',
    'read-write splitting',
    'replication',
    'alerts',
    'autoscaler',
    'failure detection',
    'logical clocks',
    'profiling',
    'rollouts',
    'supervisor',
  ],
}
