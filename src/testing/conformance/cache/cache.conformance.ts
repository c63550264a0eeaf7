/**
 * Conformance of CacheStore: every case that a driver must pass.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { CacheStore, FillRight } from '../../../core/ports/data/cache-store.ts'
import { check, checkEqual, checkRejects } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'
import { eventually, type NetworkContext } from '../network-fixture.ts'

interface CacheFixture extends NetworkContext<CacheStore> {
  restart?(): Promise<void>
}
export interface CacheCase extends ConformanceCase<CacheStore> {
  run(fixture: CacheFixture): Promise<void>
}

const hourMs = 3_600_000
const timeoutMs = 20_000
const claim = { ttlMs: hourMs, staleMs: 0 }

async function acquireFill(store: CacheStore, space: string, options = claim): Promise<FillRight> {
  const { right } = await store.read(space, 'key', options)
  check(right, 'the lease is granted')
  return right
}

/** Watches from the first `all` on. */
async function startWatch(fixture: CacheFixture, space: string) {
  const heard: string[] = []
  const stop = fixture.store.watch(space, (keys) => heard.push(...[keys].flat()))
  const hears = (...any: string[]) =>
    eventually(fixture, timeoutMs, `hears ${any}`, () => any.some((key) => heard.includes(key)))
  await hears('all')
  heard.length = 0
  return { heard, hears, stop }
}

export const cacheStoreCases: readonly CacheCase[] = [
  {
    name: 'of many who miss one gets the right, and all read what it fills',
    shows: ['CS-1'],
    async run({ store, another, unique }) {
      const space = unique('space')
      const other = await another()
      checkEqual((await store.read(space, 'key')).right, undefined, 'a plain read claims nothing')
      const stores = Array.from({ length: 20 }, (_, index) => (index % 2 ? store : other))
      const results = await Promise.all(
        stores.map(async (by) => ({ by, ...(await by.read(space, 'key', claim)) })),
      )
      const [first, ...more] = results.filter(({ right }) => right)
      check(first?.right && more.length === 0, 'one lease')
      checkEqual((await store.read(space, 'key')).value, undefined, 'a lease is not a value')
      check(await first.by.fill(first.right, 'one', hourMs), 'it fills')
      check(!(await first.by.fill(first.right, 'two', hourMs)), 'only once')
      for (const options of [claim, undefined]) {
        const { value, right, leftMs } = await other.read(space, 'key', options)
        checkEqual([value, right], ['one', undefined], 'a hit')
        check(Math.abs(leftMs - hourMs) < 60_000, `about an hour is left: ${leftMs}`)
      }
    },
  },
  {
    name: 'a drop takes the right back, and its holder cannot harm the next one',
    shows: ['CI-1', 'CI-4'],
    async run({ store, another, unique }) {
      const space = unique('space')
      const other = await another()
      const old = await acquireFill(store, space)
      await other.drop(space, ['absent', 'key'])
      check(!(await store.fill(old, 'old', hourMs)), 'refused while there is nothing')
      const next = await acquireFill(other, space)
      check(!(await store.fill(old, 'old', hourMs)), 'refused beside the next right')
      await store.release(old)
      checkEqual((await store.read(space, 'key', claim)).right, undefined, 'still taken')
      check(await other.fill(next, 'new', hourMs), 'the next one fills')
      await store.drop(space, ['key'])
      checkEqual((await other.read(space, 'key')).value, undefined, 'the value is dropped')
    },
  },
  {
    name: 'a stale value stays while one refreshes it, and a put takes that right back',
    shows: ['CS-2', 'WU-1'],
    async run({ store, unique }) {
      const space = unique('space')
      const stale = { ...claim, staleMs: 2 * hourMs }
      await store.put(space, 'key', 'stale', hourMs)
      await store.release(await acquireFill(store, space, stale))
      const old = await acquireFill(store, space, stale)
      const { value, right } = await store.read(space, 'key', stale)
      checkEqual([value, right], ['stale', undefined], 'the second reader')
      await store.put(space, 'key', 'new', hourMs)
      check(!(await store.fill(old, 'old', hourMs)), 'refused')
      checkEqual((await store.read(space, 'key')).value, 'new', 'what was put')
      check(await store.fill(await acquireFill(store, space, stale), 'newer', hourMs), 'refreshed')
    },
  },
  {
    name: 'concurrent claims, fills, releases and changes each get their own answer',
    shows: ['CS-1', 'CI-1'],
    async run({ store, unique }) {
      const space = unique('space')
      const keys = ['f', 'e', 'NULL', 'c"', 'b', 'a']
      const stale = { ...claim, staleMs: 2 * hourMs }
      const readAll = (options?: typeof claim) =>
        Promise.all(keys.map((key) => store.read(space, key, options)))
      await Promise.all(['f', 'e', 'a'].map((key) => store.put(space, key, `old ${key}`, hourMs)))
      const claims = await Promise.all(
        keys.map((key) => store.read(space, key, key === 'f' ? claim : stale)),
      )
      checkEqual(
        claims.map(({ value }) => value ?? ''),
        ['old f', 'old e', '', '', '', 'old a'],
        'the values',
      )
      const leases = claims.flatMap(({ right }) => right ?? [])
      checkEqual(
        leases.map(({ key }) => key),
        keys.slice(1),
        'the leases',
      )
      check(
        (await readAll(claim)).every(({ right }) => !right),
        'they are taken',
      )
      await Promise.all([
        store.drop(space, ['NULL']),
        store.put(space, 'b', 'put b', hourMs),
        store.put(space, 'f', 'put f', hourMs),
      ])
      const filled = await Promise.all(
        leases.map((lease) => store.fill(lease, `["\\🐙${lease.key}"]`, hourMs)),
      )
      checkEqual(filled, [true, false, true, false, true], 'the fills')
      const next = await readAll(stale)
      checkEqual(
        next.map(({ value }) => value ?? ''),
        ['put f', '["\\🐙e"]', '', '["\\🐙c""]', 'put b', '["\\🐙a"]'],
        'the new values',
      )
      await Promise.all(next.map(({ right }) => right && store.release(right)))
      check(
        (await readAll(stale)).every(({ right }) => right),
        'all are free again',
      )
      const old = keys.map(() => '')
      await Promise.all(
        keys.map((key, index) =>
          store.drop(space, [key], (_, { value = '' }) => old.splice(index, 1, value)),
        ),
      )
      if (store.capabilities.reportsDrops)
        checkEqual(
          old,
          next.map(({ value }) => value ?? ''),
          'the dropped values',
        )
      check(
        (await readAll()).every(({ value }) => value === undefined),
        'all are dropped',
      )
    },
  },
  {
    name: 'values and rights end by themselves',
    shows: ['CI-5', 'CS-1'],
    async run(fixture) {
      const { store, unique } = fixture
      const space = unique('space')
      await store.put(space, 'put', 'value', 100)
      await store.fill(await acquireFill(store, space), 'value', 100)
      await store.read(space, 'claimed', { ...claim, ttlMs: 100 })
      for (const key of ['put', 'key', 'claimed']) {
        await eventually(fixture, timeoutMs, `"${key}" is free`, async () => {
          if ((await store.read(space, key)).value !== undefined) return false
          return (await store.read(space, key, claim)).right
        })
      }
    },
  },
  {
    name: 'keys and values come back as they were, and what is beyond the limits is refused',
    shows: ['CA-4', 'CS-4'],
    async run({ store, unique }) {
      const space = unique('space')
      const largest = 'é'.repeat(store.capabilities.valueMaxBytes / 2)
      // On a busy machine, more could take longer than a driver waits for a response.
      const large = largest.slice(0, 524_288)
      const entries = [
        [space, '__proto__', ''],
        [space, 'a:b', '1 zoë 🐙\r\nEN\r\n'],
        [`${space}:a`, 'b', 'another space'],
        [space, 'A:b', 'another case'],
        [space, '12', '12'],
        [space, '键 \r\n'.repeat(128), large],
      ] as const
      for (const [where, key, value] of entries) await store.put(where, key, value, hourMs)
      for (const [key, value, retainMs] of [
        ['', 'value', 1],
        ['12', `${largest}e`, 1],
        ['12', '\ud800', 1],
        ['12', 'value', 0],
      ] as const) {
        await checkRejects(store.put(space, key, value, retainMs), InvalidArgumentError, 'refused')
      }
      const results = await Promise.all(entries.map(([where, key]) => store.read(where, key)))
      for (const [index, { value }] of results.entries())
        check(value === entries[index]?.[2], `entry ${index}`)
    },
  },
  {
    name: 'a watcher hears the keys that others drop and put, in its space only',
    shows: ['CO-5'],
    async run(fixture) {
      const space = fixture.unique('space')
      const other = await fixture.another()
      const { heard, hears, stop } = await startWatch(fixture, space)
      // On a slow machine `all` may stand for a key, but not every time.
      await eventually(fixture, 100, 'keys are named', async () => {
        heard.length = 0
        await other.drop(fixture.unique('space'), ['foreign'])
        await other.drop(space, ['a', 'b'])
        await other.put(space, 'c', 'value', hourMs)
        await hears('c', 'all')
        return [...new Set(heard)].sort().join() === 'a,b,c'
      })
      stop()
    },
  },
  {
    name: 'a watcher whose engine has fallen silent hears "all", and keys again when it is back',
    shows: ['CO-5'],
    needsNetwork: true,
    async run(fixture) {
      const { network, unique, another } = fixture
      if (!network) return
      const space = unique('space')
      const other = await another()
      const { heard, hears, stop } = await startWatch(fixture, space)
      network.hold('replies')
      await hears('all')
      network.heal()
      await eventually(fixture, timeoutMs, 'keys are named again', async () => {
        await other.drop(space, ['later'])
        return heard.includes('later')
      })
      stop()
    },
  },
  {
    name: 'readAll answers in order, a drop reports the old value, and the log lists the change',
    shows: ['CA-4', 'CO-5'],
    async run({ store, unique }) {
      const space = unique('space')
      const start = await store.changes?.(space, undefined)
      await store.put(space, 'a', 'one', hourMs)
      const all = await store.readAll?.(space, ['a ', 'a', 'A', 'a'])
      if (all)
        checkEqual(
          all.map(({ value }) => value ?? ''),
          ['', 'one', '', 'one'],
          'the values',
        )
      const lease = await acquireFill(store, space)
      const old: string[] = []
      for (const key of ['a', 'a', 'key'])
        await store.drop(space, [key], (_, { value }) => old.push(value ?? ''))
      if (store.capabilities.reportsDrops) checkEqual(old, ['one', '', ''], 'the old values')
      check(!(await store.fill(lease, 'old', hourMs)), 'the lease is revoked')
      const log = await store.changes?.(space, start?.position)
      if (log) checkEqual([...new Set(log.keys)].sort(), ['a', 'key'], 'the changed keys')
    },
  },
  {
    name: 'clear removes the values and leases of one space, and watchers hear "all"',
    shows: ['CI-1', 'CO-5'],
    async run(fixture) {
      const { store, unique } = fixture
      if (!store.clear) return
      const stem = unique('space')
      const space = `${stem}*[%}`
      const neighbour = `${stem}x[%}`
      for (const where of [space, neighbour]) await store.put(where, '{a}*é', 'one', hourMs)
      const lease = await acquireFill(store, space)
      const { hears, stop } = await startWatch(fixture, space)
      await (await fixture.another()).clear?.(space)
      await hears('all')
      stop()
      check(!(await store.fill(lease, 'old', hourMs)), 'the lease is revoked')
      checkEqual((await store.read(space, '{a}*é')).value, undefined, 'the value is removed')
      checkEqual((await store.read(neighbour, '{a}*é')).value, 'one', 'another space stays')
    },
  },
  {
    name: 'trim keeps the values that expire last, and neither it nor a sweep takes a lease',
    shows: ['CI-5'],
    async run({ store, unique }) {
      if (!store.trim) return
      const space = unique('space')
      const keys = ['c', 'a', 'b', '%1', '%2']
      for (const [index, key] of keys.entries())
        await store.put(space, key, key, (index + 1) * hourMs)
      const lease = await acquireFill(store, space)
      await store.trim(space, { entriesMax: 2, prefix: '%', prefixedMax: 1 })
      await store.sweep?.()
      const left = await Promise.all(keys.map((key) => store.read(space, key)))
      checkEqual(
        left.flatMap(({ value }) => value ?? []),
        ['a', 'b', '%2'],
        'the values left',
      )
      check(await store.fill(lease, 'value', hourMs), 'the lease stays')
    },
  },
  {
    name: 'a lease from before a restart does not pass for one from after it',
    shows: ['CI-1'],
    async run(fixture) {
      const { store, restart, unique } = fixture
      if (!restart) return
      const space = unique('space')
      const leases: FillRight[] = []
      // Repeats the same steps after each restart, so that the server's counters have equal values.
      for (const _ of [1, 2]) {
        await restart()
        await eventually(fixture, timeoutMs, 'it is back', () =>
          store.read(space, 'key').catch(() => false),
        )
        await store.drop(space, ['key'])
        leases.push(await acquireFill(store, space))
      }
      const filled = await Promise.all(leases.map((right) => store.fill(right, 'value', hourMs)))
      checkEqual(filled, [false, true], 'the old right and the new one')
    },
  },
]
