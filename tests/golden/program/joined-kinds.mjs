/** What Holdfast stores in the user's own database. See `store-kinds.mjs` for the form. */
import { fence, gaplessSequence } from 'holdfast/coordination'
import { aggregate, auditLog, byHash, projection, shards } from 'holdfast/data'
import { inbox, outbox, queue, transactionalMessage } from 'holdfast/messaging'
import { idempotency, participant, twoPhaseCommit } from 'holdfast/transactions'
import { all, gate, until } from './waiting.mjs'

const needs = ['database']

/** One call in a transaction. */
const within = (own, call) =>
  own.transact(function* (tx) {
    return yield call(tx)
  })

async function first(source) {
  const got = []
  source.consume((payload) => void got.push(payload), { concurrency: 1 })
  await until(() => got.length > 0)
  return got
}

/** A result that is synchronous on SQLite. */
const resultOn = (engine, value) => (engine === 'sqlite' ? value : Promise.resolve(value))

export const kinds = {
  'outbox rows': {
    needs,
    expected: ['left behind'],
    define({ newNode, own }) {
      const node = newNode({ namespace: 'mail' })
      const [mails, mail] = [queue(node, 'mails'), outbox(node, 'mail')]
      return {
        async write() {
          // The relay stops before the commit, so the row stays.
          const { tx, ask, release } = await own.database.session()
          const isSync = own.database.dialect === 'sqlite'
          await ask('BEGIN')
          await mail.send(tx, mails, 'left behind')
          const stopped = mail.stop()
          if (!isSync) await stopped
          await ask('COMMIT')
          release(true)
          await stopped
          const rows = await own.query('SELECT seq FROM holdfast_outbox')
          if (rows.length !== 1) throw new Error('the relay was faster')
        },
        read: () => first(mails),
      }
    },
  },
  'inbox rows': {
    needs,
    expected: { known: false, unknown: true },
    define({ node, own }) {
      const billed = inbox(node, 'billing')
      const isFirst = (id) => within(own, (tx) => billed.first(tx, id))
      return {
        write: async () => void (await isFirst('known')),
        read: async () => ({ known: await isFirst('known'), unknown: await isFirst('unknown') }),
      }
    },
  },
  'half messages': {
    needs,
    expected: ['paid'],
    define({ node, own, mode }) {
      const [payments, sender] = [queue(node, 'payments'), gate(mode)]
      const paid = transactionalMessage(node, 'paid', { to: payments, timeoutMs: 5_000 })
      const work = (message) => within(own, (tx) => message.commit(tx)).then(sender.pass)
      return {
        write: () => Promise.race([paid.send('paid', work, { id: 'order-1' }), sender.reached()]),
        read: () => first(payments),
      }
    },
  },
  fences: {
    needs,
    expected: 'lease-lost',
    define({ own }) {
      const pass = (token) => within(own, (tx) => fence(tx, { space: 'shop', name: 'till', token }))
      return { write: () => pass(7n), read: () => pass(6n).catch(({ code }) => code) }
    },
  },
  'answers kept in a transaction': {
    needs,
    expected: 'write',
    define({ node, own, mode }) {
      const [refunds, caller] = [idempotency(node, 'refund', { ttlMs: 3_000 }), gate(mode)]
      async function work(attempt) {
        const response = await within(own, (tx) => attempt.keep(tx, mode))
        await caller.pass()
        return response
      }
      const refund = () => refunds.run('request-2', {}, work, { waitMs: 30_000 })
      return {
        write: () => Promise.race([refund(), caller.reached()]),
        read: async () => (await refund()).response,
      }
    },
  },
  'participant notes': {
    needs,
    expected: { applied: 'write', undone: 'refused' },
    define({ node, own, mode, engine }) {
      const stock = participant(node, 'stock', { database: own.database })
      const call = (method, id) =>
        within(own, (tx) => stock[method](tx, id, () => resultOn(engine, mode)))
      return {
        write: () => call('apply', 'applied').then(() => call('undo', 'undone')),
        read: async () => ({
          applied: await call('apply', 'applied'),
          undone: await call('apply', 'undone').then(
            (result) => result?.code ?? result,
            ({ code }) => code,
          ),
        }),
      }
    },
  },
  'gapless sequences': {
    needs,
    expected: '2',
    define({ node, own }) {
      const invoices = gaplessSequence(node, 'invoice')
      const next = async () => String(await within(own, (tx) => invoices.next(tx)))
      return { write: next, read: next }
    },
  },
  'audit log': {
    needs,
    expected: { by: ['write', 'read'], verdict: { entries: 2 } },
    define({ newNode, own, mode }) {
      const node = newNode({ namespace: 'audit', secrets: ['fedcba9876543210'.repeat(4)] })
      const refunds = auditLog(node, 'refunds')
      const append = () => within(own, (tx) => refunds.append(tx, { by: mode }))
      return {
        write: append,
        async read() {
          await append()
          const { entries, brokenAt } = await refunds.verify()
          const by = (await all(refunds.list())).map(({ entry }) => entry.by)
          return { by, verdict: { entries, brokenAt } }
        },
      }
    },
  },
  'event streams and projections': {
    needs,
    not: ['mariadb', 'mysql'],
    expected: { state: { cents: 1_400 }, projected: [700, 700] },
    define({ node, own }) {
      const apply = (state, { cents }) => ({ cents: state.cents + cents })
      const accounts = aggregate(node, 'account', { initial: { cents: 0 }, apply })
      const bookings = projection(node, 'bookings', {
        from: accounts,
        into: own.database,
        ttlMs: 5_000,
        tables: { booking: (name) => `CREATE TABLE ${name} (cents INT)` },
        apply: (tx, { cents }, _, { booking }) =>
          own.run(tx, `INSERT INTO ${booking} VALUES (${cents})`),
      })
      async function book(id) {
        const { position } = await accounts.run('ann', () => [{ cents: 700 }], { id })
        await bookings.wait(position)
      }
      return {
        write: () => book('first'),
        async read() {
          for (const id of ['first', 'second']) await book(id)
          const rows = await own.query('SELECT cents FROM booking')
          return { state: await accounts.get('ann'), projected: rows.map(({ cents }) => cents) }
        },
      }
    },
  },
  shards: {
    needs,
    expected: ['read', 'write'],
    define({ node, own, mode }) {
      const { shard } = shards(node, 'orders', {
        databases: { a: own.database },
        placement: byHash({ buckets: 4 }),
        tables: { app_order: 'user_id' },
      })
      const insert = `INSERT INTO app_order (id, user_id) VALUES ('${mode}', 7)`
      const order = async () => void (await shard(7).transaction((tx) => own.run(tx, insert)))
      return {
        write: order,
        async read() {
          await order()
          return (await own.query('SELECT id FROM app_order ORDER BY id')).map(({ id }) => id)
        },
      }
    },
  },
  'two-phase commits': {
    needs,
    expected: { again: 'committed', next: 'committed', transfers: ['read', 'write'] },
    define({ node, own, mode }) {
      const transfer = twoPhaseCommit(node, 'transfer', { version: 1 }).step('book', {
        database: own.database,
        run(_, { tx }) {
          const done = own.run(tx, `INSERT INTO app_transfer VALUES ('${mode}')`)
          return done instanceof Promise ? done.then(() => {}) : undefined
        },
      })
      const run = async (id) => (await transfer.run(30, { id })).status
      return {
        write: () => run('first'),
        read: async () => ({
          again: await run('first'),
          next: await run('second'),
          transfers: (await own.query('SELECT id FROM app_transfer ORDER BY id')).map(
            ({ id }) => id,
          ),
        }),
      }
    },
  },
}
