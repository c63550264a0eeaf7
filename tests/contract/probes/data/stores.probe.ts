import { equal } from 'node:assert/strict'
import { jwt, searchIndex, sessions, store } from '../../../../src/data/index.ts'
import { check, names, succeeds } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import { checkFinishesAtStop, checkQueuedContexts, first } from './support.ts'

const sessionOf = (scene, logins, user: string) =>
  scene.once(`session of ${user}`, () => logins.create({ user }))

export const probes = [
  probe({
    name: 'key-value stores and their adapters',
    covers: ['store'],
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
    cases: {
      'context/queued': checkQueuedContexts,
      'shutdown/update': (scene) => checkFinishesAtStop(scene, (own) => own.run('warm')),
    },
  }),
  probe({
    name: 'sessions',
    covers: ['sessions'],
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
    isExperimental: true,
    engines: ['postgres'],
    define: ({ node }) => searchIndex(node, 'products', { fields: { name: 'text' } }),
    run: (index, { key }) => index.set(key, { name: key }),
    waits: {
      'find: signal': (index, key, limit) => index.find(key, limit),
      'find: timeoutMs': (index, key, limit) => index.find(key, limit),
    },
    cases: {
      'shutdown/find': (scene) => checkFinishesAtStop(scene, (own) => own.feature.find('warm')),
      async 'deploys/new field'(scene) {
        const [old, next] = [await scene.start(), await scene.start()]
        const soap = { name: 'soap', brand: 'Zest' }
        await searchIndex(old.node, 'changed', { fields: { name: 'text' } }).set('1', soap)
        const fields = { name: 'text', brand: 'keyword' }
        await succeeds(searchIndex(next.node, 'changed', { fields }).set('2', soap), 'a write')
      },
    },
    failing: { 'deploys/new field': 'An index cannot gain a field.' },
  }),
]

export const unprobed = {
  sqliteDatabase:
    'It opens a local file, takes no callback and no limit, and finishes the batches that were sent before it closes.',
  afterRestore:
    'It runs a few statements before the application starts, and takes no callback and no limit.',
}
