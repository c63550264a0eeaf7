/** Dates, maps and other values that JSON lacks, stored without a codec. See `../store-kinds.mjs` for the form. */
import { refuse } from 'holdfast'
import { configuration } from 'holdfast/coordination'
import { aggregate, cache, central, sessions, store } from 'holdfast/data'
import { outbox, queue, topic } from 'holdfast/messaging'
import { idempotency, participant, saga, tcc } from 'holdfast/transactions'
import { decadesMs, leaveInOutbox, secrets } from '../0.3/shared.mjs'
import { all, gate, until, yearMs } from '../waiting.mjs'
import { codeOf, isTyped, receive, typed, within, withoutDue } from './shared.mjs'

const dayMs = 86_400_000
const retained = { partitions: 1, retainMs: 10 * yearMs }

const values = {
  'typed values in a cache': {
    needs: ['cache'],
    expected: true,
    define({ node, mode }) {
      const load = () => (mode === 'write' ? typed() : mode)
      const offers = cache(node, 'typed', { freshMs: 20 * dayMs, load })
      return { write: () => offers.set(7, typed()), read: () => offers.get(7).then(isTyped) }
    },
  },
  'typed values in stores, sessions and configuration': {
    needs: ['records'],
    expected: { plain: true, encrypted: true, session: true, configuration: true },
    define({ node, newNode }, facts) {
      const plain = store(node, 'typed')
      const encrypted = store(newNode({ namespace: 'typed-vault', secrets }), 'typed')
      const logins = sessions(node, 'typed', { idleMs: dayMs, store: central() })
      const settings = configuration(node, 'typed', { initial: {} })
      return {
        async write() {
          for (const entries of [plain, encrypted]) await entries.set('ann', typed())
          await settings.update(typed)
          return { id: (await logins.create(typed())).id }
        },
        read: async () => ({
          plain: isTyped(await plain.get('ann')),
          encrypted: isTyped(await encrypted.get('ann')),
          session: isTyped((await logins.get(facts.id))?.data),
          configuration: isTyped(settings.current()),
        }),
      }
    },
  },
  // A state notes who applied its events, so `write` shows that it came from a snapshot.
  'typed values in events and snapshots': {
    needs: ['database'],
    expected: { event: true, appliers: ['write'], state: true },
    define({ node, mode }) {
      const carts = aggregate(node, 'typed', {
        initial: { appliers: new Set() },
        apply: ({ appliers }, last) => ({ appliers: new Set(appliers).add(mode), last }),
        snapshotVersion: 1,
      })
      return {
        async write() {
          for (let count = 0; count < 32; count++) await carts.run('ann', () => [typed()])
          await carts.get('ann')
        },
        async read() {
          const [{ event }] = await all(carts.events('ann'))
          const { appliers, last } = await carts.get('ann')
          return { event: isTyped(event), appliers: [...appliers], state: isTyped(last) }
        },
      }
    },
  },
}

const messages = {
  'typed values in a queue': {
    needs: ['queues'],
    expected: [true],
    define({ node }) {
      const orders = queue(node, 'typed')
      return {
        write: () => orders.send(typed()),
        read: async () => (await receive(orders, 1)).map(isTyped),
      }
    },
  },
  'typed values in a topic and its dead letters': {
    needs: ['logs'],
    isWrittenFirst: true,
    expected: { entries: [true], redriven: [true] },
    define({ node }) {
      const orders = topic(node, 'typed-events', retained)
      const refusing = orders.group('refusing')
      return {
        async write() {
          const consumer = refusing.consume(() => refuse('not yet'))
          await orders.send(typed())
          await until(async () => (await refusing.stats()).dead === 1)
          await consumer.stop()
        },
        async read() {
          await refusing.redrive('all')
          return {
            entries: (await receive(orders.group('late'), 1)).map(isTyped),
            redriven: (await receive(refusing, 1)).map(isTyped),
          }
        },
      }
    },
  },
  'typed values in an outbox': {
    needs: ['database'],
    expected: [true],
    define({ newNode, own }) {
      const node = newNode({ namespace: 'typed-mail' })
      const [mails, mail] = [queue(node, 'mails'), outbox(node, 'mail')]
      return {
        write: () => leaveInOutbox(own, mail, (tx) => mail.send(tx, mails, typed())),
        read: async () => (await receive(mails, 1)).map(isTyped),
      }
    },
  },
}

const transactions = {
  'typed values in a saga': {
    needs: ['records'],
    not: withoutDue,
    expected: { short: [true, true], long: [true, true] },
    define({ node, mode }) {
      const paying = { short: gate(mode), long: gate(mode) }
      const place = saga(node, 'typed-saga', { ttlMs: 5_000 })
        .step('reserve', { run: () => (mode === 'write' ? typed() : mode), compensate() {} })
        .step('pay', {
          async run({ id, order }, { results }) {
            await paying[id].pass()
            return [isTyped(order), isTyped(results.reserve)]
          },
          pivot: true,
          timeoutMs: 600_000,
        })
      const checksOf = async (id) => (await place.wait(id)).results.pay
      return {
        async write() {
          // A long input has a record of its own.
          for (const [id, length] of Object.entries({ short: 0, long: 20_000 })) {
            await place.begin({ id, order: typed(), padding: 'p'.repeat(length) }, { id })
            await paying[id].reached()
          }
        },
        read: async () => ({ short: await checksOf('short'), long: await checksOf('long') }),
      }
    },
  },
  'typed values in a half-confirmed TCC': {
    needs: ['records'],
    not: ['redis', ...withoutDue],
    expected: { input: true, result: true },
    define({ node, mode }) {
      const [confirming, confirmed] = [gate(mode), {}]
      const book = tcc(node, 'typed-tcc', { ttlMs: 5_000 }).step('seat', {
        try: () => (mode === 'write' ? typed() : mode),
        async confirm(input, { result }) {
          await confirming.pass()
          Object.assign(confirmed, { input: isTyped(input), result: isTyped(result) })
        },
        cancel() {},
      })
      return {
        write: () => book.begin(typed(), { id: 'booking' }).then(confirming.reached),
        read: () => book.wait('booking').then(() => confirmed),
      }
    },
  },
  // As JSON, every map is `{}`.
  'typed values in idempotent requests and responses': {
    needs: ['records'],
    not: withoutDue,
    expected: { response: true, otherMap: 'id-reused' },
    define({ node, mode }) {
      const charges = idempotency(node, 'typed', { ttlMs: 10_000, retainMs: decadesMs })
      const charge = (request) =>
        charges.run('request-1', request, () => (mode === 'write' ? typed() : mode))
      return {
        write: async () => void (await charge(typed())),
        read: async () => ({
          response: isTyped((await charge(typed())).response),
          otherMap: await codeOf(charge({ ...typed(), stock: new Map([['soap', 4]]) })),
        }),
      }
    },
  },
  'typed values in the markers of participants': {
    needs: ['database'],
    expected: true,
    define({ node, own, mode, engine }) {
      const stock = participant(node, 'typed', { database: own.database, retainMs: decadesMs })
      const result = mode === 'write' ? typed() : mode
      const work = () => (engine === 'sqlite' ? result : Promise.resolve(result))
      const apply = () => within(own, (tx) => stock.apply(tx, 'applied', work))
      return { write: async () => void (await apply()), read: async () => isTyped(await apply()) }
    },
  },
}

export const kinds = { ...values, ...messages, ...transactions }
