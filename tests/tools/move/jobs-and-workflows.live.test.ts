/** A few pairs of engines. `pairs.long.test.ts` has all of them. */
import { test } from 'vitest'
import { crashEverywhere, expectFilled, fill } from './crashes.ts'
import { expectProgramsGoOn } from './programs.ts'
import { storeFactory, suiteOn } from './stores.ts'

const newStore = storeFactory()

suiteOn(['postgres', 'redis'], 'holdfast move', () => {
  test('programs of 0.3 go on after a move from SQLite to Postgres', async ({ expect }) => {
    const [from, to] = [await newStore('sqlite'), await newStore('postgres-schema')]
    await expectProgramsGoOn(expect, from, to, { release: '0.3' })
  })

  test('a move from Postgres to Redis continues after a crash at each write', async ({
    expect,
  }) => {
    const [from, to] = [await newStore('postgres'), await newStore('redis')]
    await fill(from, 20)
    expect(await crashEverywhere(from, to)).toBeGreaterThan(30)
    await expectFilled(expect, to, 20)
  })
})
