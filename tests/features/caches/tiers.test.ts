/** The tiers while servers fail, and the order of changes. */
import { expect, it } from 'vitest'
import { cache, lru } from '../../../src/api/data.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { UnavailableError } from '../../../src/core/errors/errors.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { cacheStore } from '../../../src/drivers/shared/cache/cache-store.ts'
import { toTagKey } from '../../../src/features/caches/entries/keys.ts'
import { inVirtualTime } from '../../../src/testing/world.ts'

const refuse = () => Promise.reject(new UnavailableError('refused'))
const hang = () => new Promise(() => {})
const range = (length) => Array.from({ length }, (_, index) => index)

/** SQLite behind `faults.before(method, key)`. With `hasServers`, the first letter of a key is its server. */
const test = (name, body, { hasServers = false, lackedChanges = false } = {}) =>
  it(name, () =>
    inVirtualTime(async (world, runtime) => {
      const pass = (ms) => sleep(runtime.timers, ms)
      const otherwise = sqlite('/test.db')
      const nodes = [world.node(runtime, { otherwise })]
      const real = await nodes[0].port('cache')
      const faults = { before: (_method, _key) => {} }
      const via = async (method, key, ...values) => {
        await faults.before(method, key)
        return real[method === 'claim' ? 'read' : method](...values)
      }
      const engine = {
        capabilities: { ...real.capabilities, lackedChanges },
        ...(hasServers && { serverOf: (_, key) => key[0] }),
        readMany: async (keys) => keys.map(({ space, key }) => via('read', key, space, key)),
        claim: ({ space, key }, claim) => via('claim', key, space, key, claim),
        fill: (lease, ...more) => via('fill', lease.key, lease, ...more),
        put: (space, key, ...more) => via('put', key, space, key, ...more),
        drop: (space, keys) => via('drop', keys[0], space, keys),
        changes: (...values) => via('changes', values[1], ...values),
        release: real.release,
        clear: real.clear,
      }
      const open = async () => ({ cache: cacheStore(engine, runtime), async close() {} })
      const [source, events] = [{ row: 1, loads: 0 }, []]
      async function load(key, { addTags }) {
        const { row } = source
        source.loads += 1
        if (key.startsWith('tagged')) await pass(500).then(() => addTags(['t']))
        return row
      }
      async function rows(options = {}) {
        const observe = [{ event: (event, fields) => events.push([event, fields?.server]) }]
        const driver = { name: 'faulty', offers: { cache: true }, open }
        nodes.unshift(world.node(runtime, { otherwise, cache: driver, observe }))
        const made = cache(nodes[0], 'rows', { freshMs: 600_000, outbox: false, load, ...options })
        await nodes[0].start()
        await pass(500)
        return made
      }
      try {
        await body({ rows, faults, source, events, pass, real, runtime })
      } finally {
        for (const node of nodes) await node.stop({ drainMs: 0 })
      }
    }),
  )

for (const [state, fault] of [
  ['dead', refuse],
  ['frozen', hang],
]) {
  test(
    `a ${state} server does not stop the reads of the others`,
    async ({ rows, faults, source, events, pass }) => {
      const one = await rows()
      await one.getAll(['a', 'b'])
      source.row = 2
      faults.before = (_, key) => key === 'a' && fault()
      expect(await one.getAll(['a', 'b'])).toEqual([2, 1])
      expect(await Promise.all([one.get('a'), one.get('b')])).toEqual([2, 1])
      faults.before = () => {}
      await pass(1_000)
      expect(await one.get('a')).toBe(1)
      expect(events.filter(([event]) => /^cache/.test(event))).toEqual([
        ['cacheLost', 'a'],
        ['cacheFound', 'a'],
      ])
    },
    { hasServers: true },
  )

  for (const outageMs of [undefined, 20_000]) {
    test(`near serves for outageMs (${outageMs}) while the engine is ${state}, and no longer`, async ({
      rows,
      faults,
      source,
      pass,
    }) => {
      const boundMs = outageMs ?? 3_000
      const one = await rows({ near: lru({ entriesMax: 9, outageMs }) })
      await one.get('a')
      await pass(30_000)
      faults.before = fault
      for (const row of [1, 2]) {
        source.row = row + 1
        await pass(boundMs - 1_200)
        expect(await one.get('a')).toBe(row)
        await pass(1_200)
        expect(await one.get('a')).toBe(row + 1)
      }
    })
  }
}

test('near keeps a tagged value that a full engine refuses, until its tag is deleted', async ({
  rows,
  faults,
  source,
  pass,
}) => {
  const one = await rows({ near: lru({ entriesMax: 9, outageMs: 60_000 }) })
  faults.before = (method) => method === 'claim' && refuse()
  await one.get('tagged')
  source.row = 2
  expect(await one.get('tagged')).toBe(1)
  await (await rows()).deleteTag('t')
  await pass(1_100)
  expect(await one.get('tagged')).toBe(2)
})

test('readers that time out one after another share the first load', async ({
  rows,
  faults,
  source,
  pass,
}) => {
  const one = await rows({ near: lru({ entriesMax: 9 }) })
  faults.before = hang
  await Promise.all(range(20).map((index) => pass(50 * index).then(() => one.get('a'))))
  expect(source.loads).toBe(1)
})

test('a watcher that cannot read its backlog starts again with an empty tier', async ({
  rows,
  faults,
  source,
  pass,
  real,
}) => {
  const one = await rows({ near: lru({ entriesMax: 9, outageMs: 600_000 }) })
  await one.get('a')
  const { position } = await real.changes('rows', undefined)
  faults.before = (method, after) => method === 'changes' && after === position && hang()
  source.row = 2
  await real.drop('rows', ['a'])
  await pass(30_000)
  expect(await one.get('a')).toBe(2)
})

test('calls that wait behind answered calls are no outage', async ({
  rows,
  faults,
  source,
  pass,
}) => {
  const one = await rows()
  let queued = 0
  faults.before = (method) => method === 'claim' && pass(++queued * 300)
  for (const _ of [1, 2]) await one.getAll(range(20))
  expect(source.loads).toBe(20)
})

test('a failed set hides and later removes the old value, but not a newer one', async ({
  rows,
  faults,
  pass,
}) => {
  const [one, two] = [await rows({ load: undefined }), await rows({ load: undefined })]
  for (const key of ['a', 'b']) await one.set(key, 1)
  faults.before = (method) => method !== 'read' && refuse()
  for (const key of ['a', 'b']) await expect(one.set(key, 2)).rejects.toThrow('refused')
  expect([await one.get('a'), await one.getAll(['a'])]).toEqual([undefined, [undefined]])
  faults.before = () => {}
  await one.set('b', 3)
  await pass(2_000)
  expect(await two.getAll(['a', 'b'])).toEqual([undefined, 3])
})

test('no removal overtakes an earlier set', async ({ rows, faults, pass }) => {
  const one = await rows({ load: undefined })
  faults.before = (method) => (method === 'put' || method === 'claim') && pass(300)
  for (const remove of [() => one.delete('a'), () => one.deleteTag('t'), () => one.clear()]) {
    await Promise.all([one.set('a', 1, { tags: ['t'] }), remove()])
    expect(await one.get('a')).toBeUndefined()
  }
})

test('waiting sets of a key are merged into the last valid one', async ({ rows, faults }) => {
  const one = await rows()
  let puts = 0
  faults.before = (method) => {
    if (method === 'put') puts += 1
  }
  const results = await Promise.allSettled(
    [...range(100), Symbol()].map((value) => one.set('a', value)),
  )
  expect(results.findIndex(({ status }) => status === 'rejected')).toBe(100)
  expect([await one.get('a'), puts]).toEqual([99, 2])
})

test('the changes of a key do not each wait for a frozen server', async ({
  rows,
  faults,
  runtime: { clock },
}) => {
  const one = await rows()
  faults.before = hang
  const beganMs = clock.monotonicMs()
  await Promise.allSettled(range(50).flatMap((value) => [one.set('a', value), one.delete('a')]))
  expect(clock.monotonicMs() - beganMs).toBeLessThan(15_000)
})

for (const saveEveryMs of [undefined, 100]) {
  test(`the last set is saved last, beside a save that hangs (saveEveryMs: ${saveEveryMs})`, async ({
    rows,
    source,
    pass,
  }) => {
    async function save(key, value) {
      await (key === 'stuck' ? hang() : pass(100 - 20 * value))
      if (!saveEveryMs) await one.delete(key)
      source.row = value
    }
    const one = await rows({ save, saveEveryMs })
    one.set('stuck', 0).catch(() => {})
    await pass(500)
    await Promise.all(range(5).map((value) => one.set('a', value)))
    await pass(1_000)
    expect(source.row).toBe(4)
  })
}

test(
  'on a store like memcached, only its own tag or a deletion that names no tag discards a load',
  async ({ rows, source, pass, real, runtime }) => {
    const [one, two] = [await rows(), await rows()]
    async function deleteAsRelease5() {
      await two.deleteTag('other')
      await real.drop('rows', ['\u001fholdfast:any-tag'])
      await real.drop('rows', [toTagKey(runtime, 'rows', 't')])
    }
    const loads = []
    for (const remove of [
      () => two.deleteTag('other'),
      () => two.deleteTag('t'),
      deleteAsRelease5,
    ]) {
      const key = `tagged ${loads.length}`
      source.loads = 0
      await Promise.all([one.get(key), pass(200).then(remove)])
      await one.get(key)
      loads.push(source.loads)
    }
    expect(loads).toEqual([1, 2, 2])
  },
  { lackedChanges: true },
)
