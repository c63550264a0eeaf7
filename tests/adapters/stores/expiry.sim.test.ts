import { promisify } from 'node:util'
import 'express-session'
import { expect, it } from 'vitest'
import {
  expressSessionStore,
  fastifySessionStore,
  keyvStore,
} from '../../../src/adapters/stores/index.ts'
import { sleep } from '../../../src/runtime/sleep.ts'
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

it(
  'expressSessionStore returns promises, and a save keeps the expiry that touch gave',
  withNode(async ({ node }) => {
    const { clock, timers } = node.runtime
    const store = expressSessionStore(node, 'sessions')
    const lasting = (ms) => ({ cookie: { expires: new Date(clock.wallMs() + ms) } })
    await store.set('a', lasting(1_000))
    await store.touch('a', lasting(5_000))
    await sleep(timers, 3_000)
    const session = await store.get('a')
    await store.set('a', Object.assign(session, { user: 'ann' }))
    expect(await store.ids()).toEqual(['a'])
    expect(await store.get('a')).toMatchObject({ user: 'ann' })
    await sleep(timers, 3_000)
    await store.set('a', session)
    expect(await store.length()).toBe(0)
  }),
)
