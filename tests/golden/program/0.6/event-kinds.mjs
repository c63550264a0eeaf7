/** Aggregates and projections. See `../store-kinds.mjs` for the form. Nodes that are defined inside `write` are not started. */
import { lossless } from 'holdfast/codecs'
import { aggregate, projection } from 'holdfast/data'
import { topic } from 'holdfast/messaging'
import { text } from '../0.3/shared.mjs'
import { all, until, yearMs } from '../waiting.mjs'

const needs = ['database']
const total = { initial: 0, apply: (sum, { cents }) => sum + cents }
const book = (source, key, cents, options) => source.run(key, () => [{ cents }], options)
const createTable = (name) =>
  `CREATE TABLE ${name} (owner VARCHAR(20), line VARCHAR(40), PRIMARY KEY (owner, line))`
const linesOf = async (own, table) =>
  (await own.query(`SELECT owner, line FROM ${table}`))
    .map((row) => `${row.owner} ${row.line}`)
    .sort()

export const kinds = {
  'event streams with metadata and erasures': {
    needs,
    expected: {
      history: [
        { event: { cents: 1 }, revision: 1, id: 'first', metadata: { user: text } },
        { event: { cents: 2 }, revision: 1, id: 'first', metadata: { user: text } },
      ],
      erased: { state: 5, revision: 3 },
    },
    define({ node }) {
      const purses = aggregate(node, 'purse', total)
      return {
        async write() {
          const options = { id: 'first', metadata: { user: text } }
          await purses.run('ann', () => [{ cents: 1 }, { cents: 2 }], options)
          await book(purses, 'bob', 700)
          await purses.erase('bob')
          await book(purses, 'bob', 5)
        },
        read: async () => ({
          history: (await all(purses.events('ann'))).map(({ at, ...stored }) => stored),
          erased: await purses.read('bob'),
        }),
      }
    },
  },
  // A state notes who applied its events, so `write` shows that it came from a snapshot.
  'snapshots with the version of their events, and a codec': {
    needs,
    expected: ['write'],
    define({ node, mode }) {
      const meters = aggregate(node, 'meter', {
        initial: new Set(),
        apply: (appliers) => new Set(appliers).add(mode),
        codec: lossless,
        snapshotVersion: 3,
        version: 2,
      })
      return {
        async write() {
          for (let count = 0; count < 32; count++) await book(meters, 'ann', 1)
          await meters.get('ann')
        },
        read: async () => [...(await meters.get('ann'))],
      }
    },
  },
  // Without its position, the publisher would begin after these events.
  'events that wait for their publisher': {
    needs: ['database', 'logs'],
    isWrittenFirst: true,
    expected: ['ann 2 write', 'bob erased'],
    define({ newNode }) {
      const define = (node) => aggregate(node, 'account', total)
      const node = newNode({ namespace: 'publishing' })
      const [accounts, received] = [define(node), []]
      const booked = topic(node, 'booked', { partitions: 1, retainMs: 10 * yearMs })
      accounts.publish(booked, { from: 'now' })
      booked
        .group('receipts', { start: 'oldest' })
        .consume(({ key, event, metadata, isErasure }) => {
          received.push(isErasure ? `${key} erased` : `${key} ${event.cents} ${metadata?.by}`)
        })
      return {
        async write() {
          await book(accounts, 'bob', 1)
          await until(() => received.length > 0)
          await node.stop()
          const later = define(newNode({ namespace: 'publishing' }))
          await book(later, 'ann', 2, { metadata: { by: 'write' } })
          await later.erase('bob')
        },
        read: () => until(() => received.length >= 2).then(() => received.sort()),
      }
    },
  },
  'projections with several sources, parked keys and an erasure': {
    needs,
    expected: {
      parked: [{ aggregate: 'order', key: 'bob', waiting: 1, isAutomatic: false }],
      lines: ['ann order 1 write', 'ann payment 2 write', 'ann payment 5 read', 'bob order 3 read'],
    },
    define({ newNode, own, mode }) {
      const define = (node) => ['order', 'payment'].map((name) => aggregate(node, name, total))
      const node = newNode({ namespace: 'overview' })
      const [orders, payments] = define(node)
      const overview = projection(node, 'overview', {
        from: [orders, payments],
        into: own.database,
        tables: { overview_line: createTable },
        apply: (tx, { cents }, key, { overview_line: table }, { aggregate: source }) =>
          own.run(tx, `INSERT INTO ${table} VALUES ('${key}', '${source} ${cents} ${mode}')`),
        erase: (tx, key, { overview_line: table }) =>
          own.run(tx, `DELETE FROM ${table} WHERE owner = '${key}'`),
      })
      const project = async (...args) => overview.wait((await book(...args)).position)
      return {
        async write() {
          await project(orders, 'ann', 1)
          await project(payments, 'ann', 2)
          await overview.park('bob', { aggregate: 'order' })
          await book(orders, 'bob', 3)
          await project(orders, 'eve', 4)
          await node.stop()
          const [laterOrders, laterPayments] = define(newNode({ namespace: 'overview' }))
          await laterOrders.erase('eve')
          await book(laterPayments, 'ann', 5)
        },
        async read() {
          const parked = (await overview.parked()).map(({ at, revision, ...rest }) => rest)
          await overview.resume('bob', { aggregate: 'order' })
          const lines = () => linesOf(own, 'overview_line')
          await until(async () => /payment 5(?!.*eve)/.test(await lines()))
          return { parked, lines: await lines() }
        },
      }
    },
  },
  // The rebuild is blocked, so the next process begins it anew.
  'projections in the rebuild for a new version': {
    needs,
    expected: ['ann 1 in version 2 read', 'ann 2 in version 2 read'],
    define({ newNode, own, mode }) {
      const events = new Set()
      function define(version) {
        const observe = [{ event: (name) => void events.add(name) }]
        const node = newNode({ namespace: 'statements', ...(mode === 'write' && { observe }) })
        const accounts = aggregate(node, 'account', total)
        function apply(tx, { cents }, key, { statement_line: table }) {
          if (mode === 'write' && version === 2 && cents === 2) throw new Error('not yet')
          const line = `${cents} in version ${version} ${mode}`
          return own.run(tx, `INSERT INTO ${table} VALUES ('${key}', '${line}')`)
        }
        const tables = { statement_line: createTable }
        const options = { from: accounts, into: own.database, version, tables, apply }
        return { node, accounts, statement: projection(node, 'statement', options) }
      }
      const { node, accounts, statement } = define(mode === 'write' ? 1 : 2)
      const lines = () => linesOf(own, 'statement_line')
      return {
        async write() {
          for (const cents of [1, 2])
            await statement.wait((await book(accounts, 'ann', cents)).position)
          await node.stop()
          const next = define(2).node
          await next.start()
          await until(() => events.has('projectionBlocked'))
          await next.stop()
        },
        read: () => until(async () => /version 2/.test(await lines())).then(lines),
      }
    },
  },
}
