/**
 * Registry cases for sessions. An entry lasts as long as its session, and only that session may change it.
 */
import { ClosedError, InvalidArgumentError, LeaseLostError } from '../../../core/errors/errors.ts'
import { check, checkEqual, checkRejects } from '../assertions.ts'
import { eventually } from '../network-fixture.ts'
import { openSession, type RegistryCase, shortMs } from './registry-fixture.ts'

export const sessionCases: readonly RegistryCase[] = [
  {
    name: 'a session registers, replaces and removes its entries; a list shows a prefix',
    shows: [],
    async run({ store, another, unique }) {
      const prefix = `${unique('service')}/`
      const session = await openSession(store)
      const other = await another()
      const { incarnation } = session
      checkEqual(await session.register(`${prefix}a`, '1'), true, 'a free key')
      checkEqual(await session.register(`${prefix}a`, '{"zoë": "🐙 \'"}'), true, 'its own key')
      checkEqual(await session.register(`${prefix}ä/b`, ''), true, 'an empty value')
      const entries = (await other.list(prefix)).toSorted((one, two) =>
        one.key < two.key ? -1 : 1,
      )
      const a = { key: `${prefix}a`, value: '{"zoë": "🐙 \'"}', incarnation }
      checkEqual(entries, [a, { key: `${prefix}ä/b`, value: '', incarnation }], 'the entries')
      checkEqual(await other.list(`${prefix}a`), [a], 'a longer prefix')
      checkEqual(
        await other.list(`${prefix}_`),
        [],
        'a prefix with a sign that SQL reads otherwise',
      )
      checkEqual(await session.deregister(`${prefix}a`), true, 'the first removal')
      checkEqual(await session.deregister(`${prefix}a`), false, 'the second')
      await session.close()
      await session.close()
      checkEqual(await other.list(prefix), [], 'after the end of the session')
      check(session.lost.reason instanceof ClosedError, 'the reason says that it was closed')
      await checkRejects(session.register(`${prefix}a`, '1'), ClosedError, 'a late registration')
    },
  },
  {
    name: 'an old incarnation can neither remove nor replace the entry of the new one',
    shows: ['RG-1'],
    async run({ store, another, unique }) {
      const key = unique('service')
      const old = await openSession(store)
      checkEqual(await old.register(key, 'old'), true, 'a free key')
      const next = await openSession(await another())
      check(next.incarnation > old.incarnation, 'incarnations grow')
      checkEqual(await next.register(key, 'new'), false, 'the key of a living session')
      await old.deregister(key)
      checkEqual(await next.register(key, 'new'), true, 'a free key again')
      checkEqual(await old.register(key, 'old'), false, 'the old one registers')
      checkEqual(await old.deregister(key), false, 'the old one removes')
      await old.close()
      checkEqual((await store.list(key))[0]?.value, 'new', 'the entry')
      await next.close()
    },
  },
  {
    name: 'calls of a session take effect in the order in which they were made',
    shows: [],
    async run({ store, unique }) {
      const key = unique('service')
      const session = await openSession(store)
      const calls = Array.from({ length: 100 }, (_, index) => session.register(key, String(index)))
      const removal = session.deregister(key)
      const last = session.register(key, 'last')
      checkEqual((await Promise.all(calls)).every(Boolean), true, 'all registrations')
      checkEqual(await removal, true, 'the removal')
      checkEqual(await last, true, 'the last registration')
      checkEqual((await store.list(key))[0]?.value, 'last', 'the entry')
      await session.close()
    },
  },
  {
    name: 'a session is kept by its heartbeats, and ends without them on both sides',
    shows: ['RG-5'],
    async run(fixture) {
      const { store, another, network, passMs, unique } = fixture
      const key = unique('service')
      const other = await another()
      const ttlMs = shortMs(store)
      const session = await openSession(store, ttlMs)
      await session.register(key, 'old')
      await passMs(ttlMs * 3)
      checkEqual((await other.list(key)).length, 1, 'entries after three times its time to live')
      check(!session.lost.aborted, 'the session lives')
      if (network === undefined) return
      network.cut()
      const next = await openSession(other)
      const limitMs = ttlMs + 2_000
      await eventually(fixture, limitMs, 'the key is free', () => next.register(key, 'new'))
      await eventually(fixture, limitMs, 'its owner knows', () => session.lost.aborted)
      check(session.lost.reason instanceof LeaseLostError, 'the reason is a lost lease')
      network.heal()
      await checkRejects(session.register(key, 'old'), LeaseLostError, 'a late registration')
      checkEqual((await other.list(key))[0]?.value, 'new', 'the entry')
      await next.close()
    },
  },
  {
    name: 'a session outlives a restart of the engine, if it is back in time',
    shows: [],
    async run(fixture) {
      const { store, restart, unique } = fixture
      if (!restart) return
      const key = unique('service')
      const session = await openSession(store, 30_000)
      await session.register(key, 'before')
      await restart()
      await eventually(fixture, 15_000, 'the registry is back', () =>
        session.register(key, 'after').catch((error: unknown) => {
          if (error instanceof LeaseLostError) throw error
        }),
      )
      checkEqual((await store.list(key))[0]?.value, 'after', 'the entry')
      const next = await openSession(store)
      check(next.incarnation > session.incarnation, 'incarnations grow')
      await Promise.all([session.close(), next.close()])
    },
  },
  {
    name: 'incarnations differ and grow, also when 20 sessions open at once',
    shows: [],
    async run({ store, another }) {
      const other = await another()
      const both = Array.from({ length: 20 }, (_, index) => (index % 2 === 0 ? store : other))
      const sessions = await Promise.all(both.map((registry) => openSession(registry)))
      const incarnations = sessions.map(({ incarnation }) => incarnation)
      checkEqual(new Set(incarnations).size, 20, 'different incarnations')
      const later = await openSession(other)
      check(
        incarnations.every((one) => one < later.incarnation),
        'a later one is larger',
      )
      await Promise.all([...sessions, later].map((session) => session.close()))
    },
  },
  {
    name: 'keys, values and times outside their limits are refused by name',
    shows: ['G-11'],
    async run({ store, unique }) {
      const key = unique('service')
      const session = await openSession(store)
      const bad: readonly [string, string, string][] = [
        ['an empty key', '', 'v'],
        ['a key of 513 characters', 'k'.repeat(513), 'v'],
        ['U+0000 in a key', `${key}\0`, 'v'],
        ['a value of 16,385 characters', key, 'v'.repeat(16_385)],
        ['U+0000 in a value', key, '\0'],
      ]
      for (const [what, badKey, value] of bad) {
        await checkRejects(session.register(badKey, value), InvalidArgumentError, what)
      }
      checkEqual(await store.list(key), [], 'nothing was registered')
      checkEqual(await session.register(key, '漢'.repeat(16_384)), true, 'the longest value')
      for (const ttlMs of [store.capabilities.ttlMinMs - 1, 3_600_001, Number.NaN]) {
        await checkRejects(openSession(store, ttlMs), InvalidArgumentError, `${ttlMs} ms to live`)
      }
      await session.close()
    },
  },
]
