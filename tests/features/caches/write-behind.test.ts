import { DatabaseSync } from 'node:sqlite'
import { expect, it } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { cache } from '../../../src/features/caches/cache.ts'
import { inVirtualTime } from '../../../src/testing/world.ts'

/** Two started nodes before one source, whose saves take 200 ms. A third, with write-through, invalidates. */
const test = (name, body) =>
  it(name, () =>
    inVirtualTime(async (world, runtime) => {
      const pass = (ms) => sleep(runtime.timers, ms)
      const db = new DatabaseSync(':memory:')
      const rows = new Map()
      const saves = []
      const load = async (key) => rows.get(key) ?? null
      async function save(key, value) {
        saves.push(value)
        await pass(200)
        rows.set(key, value)
      }
      const options = { otherwise: sqlite('/test.db'), observe: [] }
      const nodes = [1, 2, 3].map(() => world.node(runtime, { ...options, database: sqlite(db) }))
      const [one, two] = nodes
        .slice(0, 2)
        .map((node) => cache(node, 'rows', { freshMs: 60_000, saveEveryMs: 1_000, load, save }))
      const through = cache(nodes[2], 'rows', { freshMs: 60_000, load, save })
      await Promise.all(nodes.map((node) => node.start()))
      function invalidate(key, end = 'COMMIT') {
        db.exec('BEGIN')
        through.invalidate(db, key)
        db.exec(end)
      }
      async function untilSaving() {
        while (saves.length === 0) await pass(10)
      }
      await body({ one, two, db, rows, saves, pass, invalidate, untilSaving, nodes }).finally(() =>
        Promise.all(nodes.map((node) => node.stop())),
      )
    }),
  )

test('CW-3: a deleted value is neither served nor saved', async ({ one, two, saves, pass }) => {
  await one.set('a', 1)
  await two.delete('a')
  expect(await one.get('a')).toBe(null)
  await pass(60_000)
  expect(saves).toEqual([])
})

test('CW-3: a value keeps its types while it waits for its save', async (given) => {
  const { one, two, saves, pass } = given
  const value = { at: new Date(0), counts: new Map([['a', 1n]]) }
  await one.set('a', value)
  expect(await two.get('a')).toEqual(value)
  await pass(60_000)
  expect(saves).toEqual([value])
})

for (const isSetAgain of [false, true]) {
  test(`CW-3: delete waits for a save in flight${isSetAgain ? ', also after another set' : ''}`, async (given) => {
    const { one, two, rows, saves, pass, untilSaving } = given
    await one.set('a', 1)
    await untilSaving()
    if (isSetAgain) await one.set('a', 2)
    await two.delete('a')
    rows.delete('a')
    await pass(60_000)
    expect([saves, [...rows]]).toEqual([[1], []])
  })
}

test('CW-3: the invalidation of a key is refused, and that of a tag is not', async ({
  one,
  db,
}) => {
  db.exec('BEGIN')
  expect(() => one.invalidate(db, 'a')).toThrow('delete(key)')
  one.invalidate(db, { tags: ['brand'] })
  db.exec('COMMIT')
})

test('CW-3: a committed invalidation discards earlier values, and only those', async (given) => {
  const { one, two, rows, pass, invalidate } = given
  for (const key of ['committed', 'rolled back', 'set again']) await one.set(key, 1)
  await pass(5)
  invalidate('committed')
  invalidate('rolled back', 'ROLLBACK')
  invalidate('set again')
  await pass(5)
  await two.set('set again', 2)
  await pass(60_000)
  expect(Object.fromEntries(rows)).toEqual({ 'rolled back': 1, 'set again': 2 })
})

test('CW-3: an invalidation overtakes a save, though its process is gone', async (given) => {
  const { one, saves, pass, invalidate, nodes } = given
  await one.set('a', 1)
  await pass(900)
  invalidate('a')
  await nodes[2].stop({ drainMs: 0 })
  await pass(60_000)
  expect(saves).toEqual([])
})

test('CW-3: a key that is set all the time is still saved', async ({ one, saves, pass }) => {
  for (let value = 1; value <= 500; value += 1) await one.set('a', value).then(() => pass(10))
  expect(saves.length).toBeGreaterThan(2)
  await pass(60_000)
  expect(saves).toEqual(saves.toSorted((a, b) => a - b))
  expect(saves.at(-1)).toBe(500)
})
