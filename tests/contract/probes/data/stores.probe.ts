import { equal } from 'node:assert/strict'
import { jwt, searchIndex, sessions, store, tableChanges } from '../../../../src/api/data.ts'
import { check, names, succeeds } from '../../harness/checks.ts'
import { query } from '../../harness/servers.ts'
import { probe } from '../../probe.ts'
import { checkFinishesAtStop, checkQueuedContexts, databaseOf, first } from './support.ts'

const sessionOf = (scene, logins, user: string) =>
  scene.once(`session of ${user}`, () => logins.create({ user }))

const sessionIds = new Map<string, string>()
const idOf = (user: string) => sessionIds.get(user) ?? 'a'.repeat(64)

const searchLayouts = {
  1: { fields: { name: 'text', key: 'keyword' } },
  2: { fields: { name: 'text', key: 'keyword', brand: 'keyword' }, generation: 2 },
}

export const probes = [
  probe({
    name: 'key-value stores and their adapters',
    covers: ['store'],
    isSimulated: true,
    engines: ['redis', 'postgres', 'mysql'],
    keys: 'repeatable',
    define: ({ node, version }) => store(node, 'codes', version === 1 ? {} : { ttlMs: 600_000 }),
    run: (codes, { key, id }, { observe }) =>
      codes.update(key, () => {
        observe(id)
        return id
      }),
    waits: {
      'get: signal': (codes, key, limit) => codes.get(key, limit),
      'getAll: signal': (codes, key, limit) => codes.getAll([key], limit),
      'list: signal': (codes, _, limit) => first(codes.list(limit)),
    },
    reads: { get: (codes, key) => codes.get(key), list: (codes) => first(codes.list()) },
    register: {
      write: (codes, key, value) => codes.set(key, value),
      remove: (codes, key) => codes.delete(key),
      read: (codes, key) => codes.get(key),
    },
    writes: {
      methods: {
        set: (codes, key, value) => codes.set(key, value),
        add: (codes, key, value) => codes.add(key, value),
        replace: (codes, key, value) => codes.replace(key, value),
        update: (codes, key, value) => codes.update(key, (old = 0) => 10 * old + value),
        take: (codes, key) => codes.take(key),
        touch: (codes, key) => codes.touch(key, { ttlMs: 600_000 }),
        delete: (codes, key) => codes.delete(key),
      },
      state: (codes, key) => codes.get(key),
    },
    cases: {
      'context/queued': checkQueuedContexts,
      'shutdown/update': (scene) => checkFinishesAtStop(scene, (own) => own.run('warm')),
    },
  }),
  probe({
    name: 'sessions',
    covers: ['sessions'],
    isSimulated: true,
    engines: ['redis', 'postgres', 'mysql'],
    keys: 'repeatable',
    define: ({ node, version }) =>
      sessions(node, 'logins', { idleMs: 600_000 * version, owner: ({ user }) => user }),
    async run(logins, { key, id }, { scene, observe }) {
      const session = await sessionOf(scene, logins, key)
      const updated = await logins.update(session.id, (data) => {
        observe(id)
        return { ...data, id }
      })
      equal(updated.data.id, id)
    },
    reads: { get: (logins) => logins.get('a'.repeat(64)), list: (logins, key) => logins.list(key) },
    writes: {
      async create(logins, user) {
        sessionIds.set(user, (await logins.create({ user, value: 1 })).id)
      },
      methods: {
        update: async (logins, user, value) =>
          (await logins.update(idOf(user), (data) => ({ user, value: 10 * data.value + value })))
            ?.data.value,
        renew: async (logins, user) => (await logins.renew(idOf(user)))?.data.value,
        delete: (logins, user) => logins.delete(idOf(user)),
      },
      state: async (logins, user) => (await logins.list(user)).map(({ data }) => data.value),
    },
    cases: {
      'context/queued': checkQueuedContexts,
      'shutdown/logout': (scene) =>
        checkFinishesAtStop(scene, async ({ feature }) =>
          feature.delete((await sessionOf(scene, feature, 'warm')).id),
        ),
      async 'order/updates'(scene) {
        const { node } = await scene.start()
        // Tokens are verified on the thread pool, which can finish them in any order.
        const tokens = jwt({
          issuer: 'shop',
          secrets: ['a secret of at least thirty-two characters'],
        })
        const carts = sessions(node, 'carts', { idleMs: 600_000, store: tokens })
        const { id } = await carts.create([])
        const items = names('i', 100)
        const applied = []
        await Promise.all(items.map((item) => carts.update(id, () => [applied.push(item)])))
        check(applied.join() === items.join(), `applied as ${applied}`)
      },
    },
  }),
  probe({
    name: 'search',
    covers: ['searchIndex'],
    isSimulated: true,
    engines: ['postgres'],
    hasBackgroundWork: true,
    define: ({ node, version }) => searchIndex(node, 'products', searchLayouts[version]),
    run: (index, { key }) => index.set(key, { name: key }),
    waits: {
      'find: signal': (index, key, limit) => index.find(key, limit),
      'find: timeoutMs': (index, key, limit) => index.find(key, limit),
      'ready: signal': (index, _, limit) => index.ready(limit),
      'ready: timeoutMs': (index, _, limit) => index.ready(limit),
    },
    reads: { find: (index, key) => index.find(key), status: (index) => index.status() },
    register: {
      write: (index, key, value) => index.set(key, { key, value }),
      remove: (index, key) => index.delete(key),
      read: async (index, key) =>
        (await index.find('', { where: { key } })).hits[0]?.document.value,
    },
    writes: {
      methods: {
        set: (index, key, value) => index.set(key, { key, value }),
        delete: (index, key) => index.delete(key),
      },
      state: async (index, key) =>
        (await index.find('', { where: { key } })).hits[0]?.document.value,
    },
    cases: {
      'shutdown/find': (scene) => checkFinishesAtStop(scene, (own) => own.feature.find('warm')),
      async 'deploys/new field'(scene) {
        const soap = { name: 'soap', brand: 'Zest' }
        const old = (await scene.start()).feature
        await old.set('1', soap)
        const next = (await scene.start({ version: 2 })).feature
        await succeeds(
          Promise.all([next.set('2', soap), old.set('3', soap), next.ready()]),
          'a rebuild',
        )
        const { total } = await next.find('soap', { where: { brand: 'Zest' } })
        check(total === 3, `the new field finds ${total} of 3 documents`)
      },
    },
  }),
  probe({
    name: 'search',
    variant: 'source',
    covers: ['searchIndex'],
    engines: ['postgres'],
    ownDatabase: true,
    callback: 'worker',
    hasBackgroundWork: true,
    async define(setup) {
      const { node, scene, version, callback } = setup
      await scene.once('table', () =>
        query(scene.url, 'CREATE TABLE products (sku text PRIMARY KEY)'),
      )
      const changes = tableChanges(node, 'products', { table: 'products', key: 'sku' })
      async function load(ids, { signal }) {
        // Each id gets a continuation of its own, because the rules enter a context for it.
        await Promise.all(ids.map((id) => Promise.resolve().then(() => callback(id, signal))))
        return new Map(ids.map((id) => [id, { name: id }]))
      }
      const index = searchIndex(node, 'products', {
        ...searchLayouts[version],
        source: { changes, load },
      })
      return { index, database: databaseOf(setup) }
    },
    async run({ index, database }, { id }, { scene }) {
      // The first fill would load the row a second time.
      await scene.once('first fill', () => index.ready())
      await database.transaction((tx) => tx.query(`INSERT INTO products VALUES ('${id}')`))
    },
  }),
]

export const unprobed = {
  sqliteDatabase:
    'It opens a local file, takes no callback and no limit, and finishes the batches that were sent before it closes.',
  afterRestore:
    'It runs a few statements before the application starts, and takes no callback and no limit.',
}
