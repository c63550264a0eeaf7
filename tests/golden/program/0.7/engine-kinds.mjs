/** Record ports on an engine of their own, and search documents. See `../store-kinds.mjs` for the form. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { counter } from 'holdfast/coordination'
import { central, searchIndex, sessions, store } from 'holdfast/data'
import { sqlite } from 'holdfast/drivers/sqlite'
import { idempotency } from 'holdfast/transactions'
import { decadesMs, secrets, text } from '../0.3/shared.mjs'
import { until } from '../waiting.mjs'
import { codeOf } from './shared.mjs'

const sqlEngines = ['sqlite', 'postgres', 'mariadb', 'mysql']

/** A dump has one engine, so the other one is a file that only this process uses. */
const otherEngine = ({ folder, mode }, name) => sqlite(join(folder, `${name}-${mode}.sqlite`))

const recordPortsOn = (driver) => ({
  sessions: driver,
  stores: driver,
  idempotency: driver,
  counters: driver,
})

/** One feature for each record port. */
function defineFeatures(node, mode) {
  const charges = idempotency(node, 'charge', { ttlMs: 10_000, retainMs: decadesMs })
  const features = {
    logins: sessions(node, 'logins', { idleMs: 86_400_000, store: central() }),
    codes: store(node, 'codes'),
    stock: counter(node, 'stock'),
    charge: () => charges.run('request-1', {}, () => mode),
  }
  async function write() {
    await features.codes.set('ann', mode)
    await features.stock.add('soap', 3)
    await features.charge()
    return { id: (await features.logins.create({ by: mode })).id }
  }
  return { ...features, write }
}

export const kinds = {
  // The reader lacks the options, and would not find that data.
  'placements of record ports on another engine': {
    needs: ['records', 'database'],
    expected: Array(4).fill('configuration'),
    define(context, facts) {
      const define = (ports) =>
        defineFeatures(context.newNode({ namespace: 'placed', ...ports }), context.mode)
      // These nodes are not started, because the reader's start would fail.
      return {
        write: () => define(recordPortsOn(otherEngine(context, 'record-ports'))).write(),
        read() {
          const { logins, codes, stock, charge } = define()
          const calls = [logins.get(facts.id), codes.get('ann'), stock.get('soap'), charge()]
          return Promise.all(calls.map(codeOf))
        },
      }
    },
  },
  'sessions, stores, idempotency keys and counters on Redis beside SQL': {
    needs: ['records', 'cache'],
    not: sqlEngines,
    expected: { session: { by: 'write' }, code: 'write', stock: '3', response: 'write' },
    define(context, facts) {
      const { newNode, drivers, mode } = context
      const records = otherEngine(context, 'records')
      const node = newNode({ namespace: 'beside', records, ...recordPortsOn(drivers.records) })
      const { logins, codes, stock, charge, write } = defineFeatures(node, mode)
      return {
        write,
        read: async () => ({
          session: (await logins.get(facts.id))?.data,
          code: await codes.get('ann'),
          stock: await stock.get('soap'),
          response: (await charge()).response,
        }),
      }
    },
  },
  'encrypted search documents': {
    needs: ['search'],
    expected: [{ id: 'ann', document: { name: 'Ann Lee', note: text } }],
    define({ newNode }) {
      const node = newNode({ namespace: 'patients', secrets })
      const patients = searchIndex(node, 'patients', { fields: { name: 'text' } })
      const find = async () =>
        (await patients.find('lee')).hits.map(({ id, document }) => ({ id, document }))
      return {
        async write() {
          await patients.set('ann', { name: 'Ann Lee', note: text })
          await until(async () => (await find()).length > 0)
        },
        read: find,
      }
    },
  },
  'tombstones of OpenSearch': {
    needs: ['search'],
    not: sqlEngines,
    expected: ['new'],
    define({ node }, facts) {
      const rows = searchIndex(node, 'deleted-rows', { fields: { name: 'keyword' } })
      const idsOf = async () => (await rows.find('')).hits.map(({ id }) => id)
      return {
        async write() {
          await rows.delete('deleted', { version: 3 })
          return { deletedAtMs: Date.now() }
        },
        async read() {
          // OpenSearch itself remembers a deletion for a minute.
          await sleep(Math.max(0, facts.deletedAtMs + 61_000 - Date.now()))
          for (const id of ['deleted', 'new']) await rows.set(id, { name: id }, { version: 2 })
          await until(async () => (await idsOf()).includes('new'))
          return idsOf()
        },
      }
    },
  },
}
