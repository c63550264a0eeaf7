/**
 * Registry cases for watches. A watcher converges to the current state after any fault.
 */
import type { RegistryNews } from '../../../core/ports/registry.ts'
import { check, checkEqual } from '../assertions.ts'
import { eventually } from '../network-fixture.ts'
import { follow, openSession, type RegistryCase, shortMs } from './registry-fixture.ts'

export const watchCases: readonly RegistryCase[] = [
  {
    name: 'a watch begins with a snapshot and ends up with the last state',
    shows: ['G-13'],
    async run(fixture) {
      const { store, another, unique } = fixture
      const prefix = `${unique('service')}/`
      const limitMs = store.capabilities.noticeMs + 2_000
      const session = await openSession(await another())
      await session.register(`${prefix}a`, '0')
      const watch = follow(fixture, store, prefix)
      await watch.untilShows('a=0', limitMs)
      checkEqual(watch.kinds[0], 'snapshot', 'the first news')
      const values = Array.from({ length: 100 }, (_, index) => String(index + 1))
      await Promise.all(values.map((value) => session.register(`${prefix}a`, value)))
      await session.register(`${prefix}b`, 'x')
      await watch.untilShows('a=100 b=x', limitMs)
      await session.deregister(`${prefix}a`)
      await watch.untilShows('b=x', limitMs)
      await session.close()
      await watch.untilShows('', limitMs)
      checkEqual(watch.kinds.filter((kind) => kind === 'snapshot').length, 1, 'snapshots')
      await watch.stop()
    },
  },
  {
    name: 'a slow reader gets the present state, not the history',
    shows: ['G-13'],
    async run({ store, another, passMs, unique }) {
      const key = unique('service')
      const session = await openSession(await another())
      const over = new AbortController()
      const watch = store.watch(key, over.signal)[Symbol.asyncIterator]()
      checkEqual((await watch.next()).value, { kind: 'snapshot', entries: [] }, 'the first news')
      for (let value = 0; value < 20; value += 1) await session.register(key, String(value))
      await passMs(100)
      const value: RegistryNews | undefined = (await watch.next()).value
      check(value?.kind === 'changes', `the second news is ${value?.kind}`)
      checkEqual([value.put.map((entry) => entry.value), value.gone], [['19'], []], 'the change')
      over.abort()
      checkEqual(await watch.next(), { done: true, value: undefined }, 'after the abort')
      await session.close()
    },
  },
  {
    name: 'entries of a process that sends no heartbeat vanish from watches',
    shows: ['G-13'],
    async run(fixture) {
      const { store, another, network, unique } = fixture
      const prefix = `${unique('service')}/`
      const ttlMs = shortMs(store)
      const other = await another()
      const session = await openSession(store, ttlMs)
      await session.register(`${prefix}a`, '1')
      const watch = follow(fixture, other, prefix)
      await watch.untilShows('a=1', 5_000)
      if (network === undefined) return watch.stop()
      network.cut()
      await watch.untilShows('', ttlMs + store.capabilities.noticeMs + 500)
      network.heal()
      await watch.stop()
    },
  },
  {
    name: 'a watch that is cut off says so, and catches up with what it missed',
    shows: ['G-13', 'RG-3'],
    async run(fixture) {
      const { store, another, network, unique } = fixture
      const prefix = `${unique('service')}/`
      const session = await openSession(await another())
      await session.register(`${prefix}a`, '1')
      const watch = follow(fixture, store, prefix)
      await watch.untilShows('a=1', 5_000)
      if (network === undefined) return watch.stop()
      network.cut()
      await session.deregister(`${prefix}a`)
      await session.register(`${prefix}b`, '2')
      await eventually(fixture, 15_000, 'it says that it is cut off', () => {
        return watch.kinds.includes('silence')
      })
      checkEqual(watch.shows(), 'a=1', 'what the reader keeps')
      network.heal()
      await watch.untilShows('b=2', 15_000)
      checkEqual(watch.kinds, ['snapshot', 'silence', 'snapshot'], 'the news')
      await session.register(`${prefix}c`, '3')
      await watch.untilShows('b=2 c=3', store.capabilities.noticeMs + 2_000)
      await watch.stop()
      await session.close()
    },
  },
]
