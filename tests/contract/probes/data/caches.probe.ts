import { deepEqual, equal } from 'node:assert/strict'
import { cache, lru } from '../../../../src/api/data.ts'
import { check, eventually, names, pause, succeeds, watch } from '../../harness/checks.ts'
import { request, type Scene } from '../../harness/scene.ts'
import { probe } from '../../probe.ts'
import { inOrder } from '../jobs/shared.ts'

const lasting = { freshMs: 3_600_000, timeoutMs: 60_000, outbox: false }
const graceful = { drainMs: 120_000 }
const sourceOf = (scene: Scene) => scene.once('source', () => new Map())
const hasEvent = ({ events }, name: string) => events.some((event) => event.name === name)

const loading = ({ node, callback }, name: string, options = {}) =>
  cache(node, name, {
    ...lasting,
    load: (key, { signal }) => callback(key, signal).then(() => key),
    ...options,
  })

const batching = (node, name: string, work) =>
  cache(node, name, {
    ...lasting,
    loadAll: (keys) => work().then(() => new Map(keys.map((key) => [key, key]))),
  })

const saving = ({ node, scene, version, callback }, name: string, options = {}) =>
  cache(node, name, {
    ...lasting,
    freshMs: lasting.freshMs * version,
    load: async (key) => sourceOf(scene).get(key) ?? 'old',
    async save(key, value, { signal }) {
      await callback(String(value), signal)
      sourceOf(scene).set(key, value)
    },
    ...options,
  })

const read = async (pages, { key }) => equal(await pages.get(key), key)
const write = (prices, { key, id }) => prices.set(key, id)
const waits = {
  'get: signal': (pages, key, limit) => pages.get(`${key}-get`, limit),
  'getAll: signal': (pages, key, limit) => pages.getAll([key, 'absent'], limit),
  'warm: signal': (pages, key, limit) => pages.warm([`${key}-warm`], limit),
}

/** The stopped process must give the key back, although its callback never ends. */
async function takeOverFromStuck(scene: Scene) {
  const leaving = await scene.start()
  scene.block('first')
  watch(leaving.run('first'))
  await scene.entered('first')
  scene.behave = () => {}
  await succeeds(leaving.node.stop({ drainMs: 0 }), 'stop()')
  await (await scene.start()).complete('first')
}

async function endAtTimeout(scene: Scene, call) {
  const own = await scene.start()
  scene.block('slow')
  const slow = watch(call(own, { timeoutMs: 200 }))
  await eventually(() => slow.isSettled, 'timeoutMs did not end the call', 8_000)
  equal(slow.error.code, 'deadline-exceeded')
}

/** A process that has saved a new value of `soap`, and could not remove the old one. */
async function oweRemoval(scene: Scene) {
  const own = await scene.start()
  const prices = saving(own, 'owed', { timeoutMs: 10_000 })
  await prices.get('soap')
  scene.behave = () => own.link.cut()
  equal(await prices.set('soap', 'new').catch((error) => error.details.saved), true)
  return own
}

export const probes = [
  probe({
    name: 'caches',
    covers: ['cache'],
    engines: ['redis', 'postgres', 'mysql'],
    callback: 'caller',
    isSimulated: true,
    excess: 'refused',
    define: (setup) =>
      loading(setup, 'pages', {
        ...setup.scene.tuning,
        ...(setup.version === 2 && { version: 2, upgrade: [String] }),
      }),
    run: read,
    waits,
    cases: {
      'shutdown/fill lease': takeOverFromStuck,
      async 'shutdown/refresh'(scene) {
        const own = await scene.start()
        const stale = { freshMs: 1, staleMs: 3_600_000 }
        const pages = loading(own, 'stale', stale)
        await pages.get('home')
        const proceed = scene.block('home')
        await pause(40)
        await pages.get('home')
        await eventually(() => scene.calls.length === 2, 'no refresh began')
        const stop = watch(own.node.stop(graceful))
        await pause(200)
        check(!stop.isSettled, 'stop() did not wait for a refresh')
        proceed()
        await eventually(() => stop.isSettled, 'stop() did not end')
        const next = loading(await scene.start(), 'stale', stale)
        const refreshes = () => next.get('home').then(() => scene.calls.length > 2)
        await eventually(refreshes, 'the refresh kept its lease')
      },
      async 'shutdown/waiters'(scene) {
        const [loader, leaving] = [await scene.start(), await scene.warm()]
        scene.block('slow')
        watch(loader.run('slow'))
        await scene.entered('slow')
        const paced = leaving.feature.warm(['a', 'b'], { count: 1, everyMs: 60_000 })
        const waiters = [leaving.run('slow'), paced].map(watch)
        await scene.entered('a')
        await succeeds(leaving.node.stop(graceful), "stop() beside another process's load")
        await eventually(() => waiters.every((call) => call.hasFailed), 'a wait outlasted stop()')
      },
      'deadlines/slow load': (scene) =>
        endAtTimeout(scene, (own, limit) => loading(own, 'timed', limit).get('slow')),
      async 'isolation/hung loads'(scene) {
        const pages = loading(await scene.start(), 'narrow', { concurrency: 2, timeoutMs: 1_000 })
        scene.block('bad')
        await Promise.allSettled(names('bad', 2).map((key) => pages.get(key)))
        await succeeds(pages.get('good'), 'a load after others had timed out')
      },
      async 'deploys/without upgrade'(scene) {
        const old = loading(await scene.start(), 'changed')
        const next = loading(await scene.start(), 'changed', { version: 2 })
        for (const pages of [old, next, old, next]) await pages.get('home')
        check(scene.calls.length <= 2, `four reads took ${scene.calls.length} loads`)
      },
      async 'visibility/lost store'(scene) {
        const own = await scene.start()
        const pages = loading(own, 'bypassed', { timeoutMs: 5_000 })
        await pages.get('home')
        own.link.cut()
        await succeeds(pages.get('home'), 'a read without the store')
        check(hasEvent(own, 'cacheLost'), 'no warning names the outage')
        own.link.heal()
        const hasRecovered = () => pages.get('home').then(() => hasEvent(own, 'cacheFound'))
        await eventually(hasRecovered, 'no recovery was reported')
      },
    },
  }),
  probe({
    name: 'caches',
    variant: 'loadAll',
    isSimulated: true,
    covers: ['cache'],
    engines: ['redis'],
    define: ({ node }) => batching(node, 'pages', async () => {}),
    run: read,
    waits,
    cases: {
      async 'context/batch'(scene) {
        const seen = new Set()
        const pages = batching((await scene.start()).node, 'shared', async () =>
          seen.add(request.getStore()),
        )
        await Promise.all(names('page', 40).map((key) => request.run(key, () => pages.get(key))))
        deepEqual([...seen], [undefined])
      },
      async 'shutdown/batch'(scene) {
        const own = await scene.start()
        const proceed = scene.block('batch')
        const pages = batching(own.node, 'nested', () =>
          own.callback('batch').then(() => own.feature.get('inner')),
        )
        const reading = pages.getAll(['a', 'b'])
        await scene.entered('batch')
        const stop = own.node.stop(graceful)
        await pause(100)
        proceed()
        await succeeds(Promise.all([reading, stop]), 'a batch that uses the node during stop()')
      },
    },
  }),
  probe({
    name: 'caches',
    variant: 'save',
    isSimulated: true,
    excess: 'refused',
    covers: ['cache'],
    engines: ['redis'],
    callback: 'caller',
    keys: 'repeatable',
    define: (setup) => saving(setup, 'prices', setup.scene.tuning),
    run: write,
    cases: {
      async 'shutdown/owed removal'(scene) {
        const own = await oweRemoval(scene)
        const stop = own.node.stop(graceful)
        await pause(3_000)
        own.link.heal()
        await succeeds(stop, 'stop()')
        const served = await saving(await scene.start(), 'owed').get('soap')
        check(served === 'new', 'the old value stayed cached')
      },
      async 'shutdown/late save'(scene) {
        const own = await scene.start()
        const other = saving(await scene.start(), 'timed')
        const proceed = scene.block('new')
        await Promise.allSettled([saving(own, 'timed', { timeoutMs: 200 }).set('soap', 'new')])
        equal(await other.get('soap'), 'old')
        const stop = own.node.stop(graceful)
        await pause(200)
        proceed()
        await succeeds(stop, 'stop()')
        check((await other.get('soap')) === 'new', 'a save after its timeout left the old value')
      },
      'deadlines/slow save': (scene) =>
        endAtTimeout(scene, (own, limit) => saving(own, 'timed', limit).set('soap', 'slow')),
      async 'visibility/lost removal'(scene) {
        const own = await oweRemoval(scene)
        await succeeds(own.node.stop({ drainMs: 100 }), 'stop()')
        check(hasEvent(own, 'drainExpired'), 'a removal was given up without a warning')
      },
    },
  }),
  probe({
    name: 'caches',
    variant: 'write-behind',
    isSimulated: true,
    excess: 'stored',
    covers: ['cache'],
    engines: ['redis'],
    callback: 'worker',
    hasBackgroundWork: true,
    define: (setup) => saving(setup, 'prices', { saveEveryMs: 10 }),
    run: write,
    cases: { 'shutdown/held value': takeOverFromStuck },
  }),
  probe({
    name: 'caches',
    variant: 'set',
    isSimulated: true,
    covers: ['cache'],
    engines: ['redis'],
    define: ({ node, version }) =>
      cache(node, 'prices', { ...lasting, ...(version === 2 && { near: lru({ entriesMax: 9 }) }) }),
    async run(prices, { key, id }) {
      await prices.set(key, id, { tags: [key] })
      equal(await prices.get(key), id)
    },
    waits,
    register: {
      write: (prices, key, value) => prices.set(key, value),
      remove: (prices, key) => prices.delete(key),
      read: (prices, key) => prices.get(key),
    },
    writes: {
      methods: {
        set: (prices, key, value) => prices.set(key, value, { tags: [key] }),
        delete: (prices, key) => prices.delete(key),
      },
      state: (prices, key) => prices.get(key),
    },
    cases: {
      'order/deleteTag': inOrder(
        [
          (prices, key) => prices.set(key, 1, { tags: [key] }),
          (prices, key) => prices.deleteTag(key),
        ],
        async (prices, key) => (await prices.get(key)) === undefined,
      ),
    },
  }),
  probe({
    name: 'cache coherence',
    covers: ['cache'],
    isExperimental: true,
    engines: ['redis'],
    callback: 'caller',
    define: (setup) => loading(setup, 'pages', { coherence: 'mesi', ttlMs: 60_000 }),
    run: read,
    waits,
  }),
]
