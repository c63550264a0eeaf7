import { promisify } from 'node:util'
import 'express-session'
import { Keyv } from 'keyv'
import { expect, it, onTestFinished, vi } from 'vitest'
import { createCacheCalls } from '../../../src/adapters/stores/cache-calls.ts'
import { expressSessionStore, fastifySessionStore, keyvStore } from '../../../src/api/stores.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { holdfast } from '../../../src/index.ts'
import { withNode } from '../../../src/testing/with-node.ts'

for (const create of [expressSessionStore, fastifySessionStore]) {
  it(
    `${create.name} keeps a session as long as its cookie, or for idleMs`,
    withNode(async ({ node }) => {
      const { clock, timers } = node.runtime
      const store = create(node, 'sessions', { idleMs: 5_000 })
      const [get, set] = [promisify(store.get), promisify(store.set)]
      await set('idle', { cookie: { expires: null } })
      await set('dated', { cookie: { expires: new Date(clock.wallMs() + 9_000) } })
      for (const expected of [
        [true, true],
        [false, true],
        [false, false],
      ]) {
        await sleep(timers, 4_000)
        expect([await get('idle'), await get('dated')].map(Boolean)).toEqual(expected)
      }
    }),
  )
}

it(
  'keyvStore rounds TTLs, and clears only its namespace',
  withNode(async ({ node }) => {
    const [outer, inner] = ['a', 'a:b'].map((namespace) =>
      Object.assign(keyvStore(node, 'pages'), { namespace }),
    )
    await outer.set('b:key', 'outer')
    await inner.set('key', 'inner', Number.POSITIVE_INFINITY)
    await inner.set('brief', 'inner', 0.5)
    await outer.clear()
    await sleep(node.runtime.timers, 10)
    expect(await outer.has('b:key')).toBe(false)
    expect(await inner.getMany(['key', 'brief'])).toEqual(['inner', undefined])
  }),
)

// In real time, because Keyv reads `Date.now()`.
it('keyvStore refuses a second Keyv instance whose clear() would delete the entries of the first', async () => {
  const node = holdfast({ namespace: 'shop', observe: [] })
  onTestFinished(() => node.stop())
  const store = keyvStore(node, 'pages').on('error', () => {})
  const first = new Keyv({ store, namespace: 'draft' })
  first.namespace = 'a'
  await first.set('key', 1)
  expect(() => new Keyv({ store, namespace: 'b' })).toThrow('once for each instance')
  expect(await new Keyv({ store, namespace: 'a' }).get('key')).toBe(1)
})

const minuteMs = 60_000

/** `cookie` makes one as the libraries do, and `use` extends a loaded session's at the end of a request. */
function cookies(node) {
  const cookie = (originalMaxAge) => ({
    originalMaxAge,
    expires: new Date(node.runtime.clock.wallMs() + originalMaxAge),
  })
  function use(session, maxAgeMs = session.cookie.originalMaxAge) {
    Object.assign(session.cookie, cookie(maxAgeMs))
    return session
  }
  return { cookie, use, pass: (ms) => sleep(node.runtime.timers, ms) }
}

it(
  'expressSessionStore returns promises, and a save keeps the expiry that touch gave',
  withNode(async ({ node }) => {
    const { cookie, pass } = cookies(node)
    const store = expressSessionStore(node, 'sessions')
    await store.set('a', { cookie: cookie(1_000) })
    const session = await store.get('a')
    await store.touch('a', { cookie: cookie(5_000) })
    await pass(3_000)
    await store.set('a', Object.assign(session, { user: 'ann' }))
    expect(await store.ids()).toEqual(['a'])
    expect(await store.get('a')).toMatchObject({ user: 'ann' })
    await pass(3_000)
    await store.set('a', session)
    await store.touch('a', { cookie: cookie(5_000) })
    expect(await store.length()).toBe(0)
  }),
)

it.each(['set', 'touch', 'compareAndSet'])(
  'a request that loaded its session before the expiry keeps it with %s, for ten minutes',
  (method) =>
    withNode(async ({ node }) => {
      const { cookie, use, pass } = cookies(node)
      const isFastify = method === 'compareAndSet'
      const store = (isFastify ? fastifySessionStore : expressSessionStore)(node, 'sessions')
      const [get, set, save] = [store.get, store.set, store[method]].map(promisify)
      for (const lateMs of [9 * minuteMs, 11 * minuteMs]) {
        await set('a', { cookie: cookie(minuteMs) })
        const session = await get('a')
        await pass(minuteMs + lateMs)
        expect(await get('a')).toBeNull()
        await save('a', ...(isFastify ? ['a'] : []), use(session)).catch(({ code }) =>
          expect(code).toBe('ENOENT'),
        )
        expect((await get('a')) !== null).toBe(lateMs < 10 * minuteMs)
      }
    })(),
)

it.each([
  [minuteMs, 60 * minuteMs],
  [60 * minuteMs, minuteMs],
])('a change of maxAge from %i to %i survives a request that only reads', (beforeMs, afterMs) =>
  withNode(async ({ node }) => {
    const { cookie, use, pass } = cookies(node)
    const store = expressSessionStore(node, 'sessions')
    await store.set('a', { cookie: cookie(beforeMs) })
    await pass(10_000)
    const [reading, changing] = [await store.get('a'), await store.get('a')]
    await store.touch('a', use(changing, afterMs))
    await store.touch('a', use(reading))
    expect((await store.get('a')).cookie.originalMaxAge).toBe(afterMs)
    await pass(2 * minuteMs)
    expect(await store.length()).toBe(afterMs > beforeMs ? 1 : 0)
  })(),
)

it.each([
  ['touch', 70_000],
  ['set', 70_000],
  ['set', 50_000],
])('%s at the end of a response of %i ms keeps the expiry of later requests', (method, longMs) =>
  withNode(async ({ node }) => {
    const { cookie, use, pass } = cookies(node)
    const store = expressSessionStore(node, 'sessions')
    const created = { cookie: cookie(minuteMs) }
    await store.set('a', created)
    await pass(5_000)
    // The library extends the cookie when it sends the headers.
    const streaming = [use(created), use(await store.get('a'))]
    await pass(longMs - 20_000)
    await store.touch('a', use(await store.get('a')))
    await pass(20_000)
    for (const session of streaming) await store[method]('a', Object.assign(session, { n: 1 }))
    await pass(30_000)
    const session = await store.get('a')
    expect(session).toMatchObject(method === 'set' ? { n: 1 } : {})
    session.cookie.expires = new Date(node.runtime.clock.wallMs() - 10 * minuteMs)
    await store[method]('a', session)
    expect(await store.length()).toBe(0)
  })(),
)

it(
  'most requests that only read write nothing, and no key contains a session id',
  withNode(async ({ node }) => {
    const { cookie, use, pass } = cookies(node)
    const store = expressSessionStore(node, 'sessions')
    const put = vi.spyOn((await node.port('records')).entries, 'put')
    await store.set('secret-id', { cookie: cookie(30 * minuteMs) })
    for (let request = 0; request < 100; request += 1) {
      await pass(1_000)
      await store.touch('secret-id', use(await store.get('secret-id')))
    }
    expect(put.mock.calls.length).toBeLessThan(10)
    expect(put.mock.calls[0][1].key).not.toContain('secret-id')
    await pass(30 * minuteMs - 1_000)
    expect(await store.ids()).toEqual(['secret-id'])
  }),
)

it(
  'keyvStore removes the old value if the new one is refused',
  withNode(async ({ node }) => {
    const store = keyvStore(node, 'pages')
    await store.set('key', 'old')
    await expect(store.set('key', 'x'.repeat(1_100_000))).rejects.toMatchObject({
      outcome: 'invalid',
    })
    expect(await store.get('key')).toBeUndefined()
  }),
)

it(
  'the calls of a cache adapter fail fast while its engine is silent, until one succeeds',
  withNode(async ({ node }) => {
    const { clock, timers } = node.runtime
    const calls = createCacheCalls(node, 'pages')
    let sent = 0
    async function silent() {
      sent += 1
      await sleep(timers, 5_000)
      throw new Error('no answer')
    }
    await expect(calls.read(silent)).rejects.toThrow('no answer')
    const fromMs = clock.monotonicMs()
    for (let count = 0; count < 3; count++)
      await expect(calls.read(silent)).rejects.toMatchObject({ outcome: 'not-applied' })
    await expect(calls.write(silent)).rejects.toMatchObject({ outcome: 'unknown' })
    expect(sent).toBe(3)
    expect(clock.monotonicMs() - fromMs).toBeLessThan(1_000)
    await sleep(timers, 6_000)
    const slow = () => sleep(timers, 500).then(() => 'value')
    await expect(calls.read(slow)).rejects.toThrow('does not respond')
    await sleep(timers, 500)
    expect(await calls.read(slow)).toBe('value')
  }),
)
