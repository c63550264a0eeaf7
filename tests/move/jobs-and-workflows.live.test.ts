/** A few pairs of engines. `pairs.long.test.ts` has all of them. */
import { test } from 'vitest'
import { crashEverywhere, expectFilled, fill } from './crashes.ts'
import { expectProgramsGoOn } from './programs.ts'
import { storeFactory, suiteOn } from './stores.ts'

const newStore = storeFactory()

suiteOn(['postgres', 'redis', 'mariadb'], 'holdfast move', () => {
  for (const [from, to, release] of [
    ['sqlite', 'postgres-schema', '0.3'],
    ['redis', 'mariadb', undefined],
  ] as const) {
    test(`programs go on after a move from ${from} to ${to}`, async ({ expect }) => {
      await expectProgramsGoOn(expect, await newStore(from), await newStore(to), { release })
    })
  }

  test('a move from Postgres to Redis continues after a crash at each write', async ({
    expect,
  }) => {
    const [from, to] = [await newStore('postgres'), await newStore('redis')]
    await fill(from, 20)
    expect(await crashEverywhere(from, to)).toBeGreaterThan(30)
    await expectFilled(expect, to, 20)
  })
})
