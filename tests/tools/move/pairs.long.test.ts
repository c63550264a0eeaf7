/** A ring of engines, or every pair with `HOLDFAST_VOLUME`; sources of earlier releases; and real kills. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { describe, test } from 'vitest'
import { crashEverywhere, expectFilled, fill } from './crashes.ts'
import { expectProgramsGoOn } from './programs.ts'
import { expectLimitsMove } from './rates.ts'
import {
  cli,
  command,
  kinds,
  move,
  pairs,
  storeFactory,
  suiteOn,
  transferOf,
  wordsOf,
} from './stores.ts'

const newStore = storeFactory()

suiteOn(kinds, 'holdfast move', () => {
  test('programs go on after a ring of all engines', async ({ expect }) => {
    const via = await Promise.all(
      kinds.filter((kind) => kind !== 'sqlite').map((kind) => newStore(kind)),
    )
    await expectProgramsGoOn(expect, await newStore('sqlite'), await newStore('sqlite'), { via })
  })

  test.runIf(process.env.HOLDFAST_VOLUME)(
    'programs go on after a tour that takes every pair once',
    { timeout: 2_400_000 },
    async ({ expect }) => {
      const twice = await Promise.all(
        kinds.map((kind) => Promise.all([newStore(kind), newStore(kind)])),
      )
      // From each engine to itself, to every later one and back, and then down again through the neighbours.
      const stops = kinds.flatMap((_, at) => [
        at,
        at,
        ...kinds.flatMap((_, far) => (far > at + 1 ? [far, at] : [])),
      ])
      stops.push(4, 3, 2, 1, 0)
      expect(new Set(stops.slice(1).map((stop, at) => `${stops[at]} ${stop}`)).size).toBe(
        pairs.length,
      )
      const via = stops.slice(1, -1).map((stop, at) => twice[stop][stops[at] === stop ? 1 : 0])
      await expectProgramsGoOn(expect, await newStore('sqlite'), await newStore('sqlite'), { via })
    },
  )

  describe.concurrent('data of earlier releases goes on', () => {
    for (const release of ['0.2', '0.3']) {
      for (const [from, to] of [
        ['sqlite', 'mysql'],
        ['postgres', 'redis-cluster'],
        ['mariadb', 'sqlite'],
      ] as const) {
        test(`${release} from ${from} to ${to}.`, async ({ expect }) => {
          await expectProgramsGoOn(expect, await newStore(from), await newStore(to), { release })
        })
      }
    }
  })

  describe.concurrent('a crash at each write', () => {
    // A source only reads and a target only writes, so each engine takes each role once.
    for (const [at, from] of kinds.entries()) {
      const to = kinds[(at + 1) % kinds.length]
      test(`from ${from} to ${to}.`, async ({ expect }) => {
        const [source, target] = [await newStore(from), await newStore(to)]
        await fill(source)
        expect(await crashEverywhere(source, target)).toBeGreaterThan(40)
        await expectFilled(expect, target)
      })
    }
  })

  describe.concurrent('the way back', () => {
    for (const kind of kinds) {
      test(`replaces the old copy on ${kind}, with a crash at each write`, async ({ expect }) => {
        const [home, away] = [await newStore(kind), await newStore('sqlite')]
        await fill(home, 30)
        await move(home, away)
        await expectFilled(expect, away, 30) // consumes the messages
        await expect(move(away, home)).rejects.toThrow('--replace')
        await crashEverywhere(away, home, { replace: true })
        const back = await transferOf(home)
        const page = await back.collections.queues.read('orders', undefined).finally(back.close)
        expect(page.items.filter(({ type }) => type === 'message')).toEqual([])
      })
    }
  })

  describe.concurrent('SIGKILL', () => {
    for (const to of ['postgres', 'mariadb', 'redis', 'sqlite'] as const) {
      test(`at growing delays, towards ${to}`, async ({ expect }) => {
        const [source, target] = [
          await newStore(to === 'sqlite' ? 'postgres' : 'sqlite'),
          await newStore(to),
        ]
        await fill(source, 4_000)
        const words = wordsOf(source, target)
        const reader = to === 'sqlite' ? undefined : await transferOf(target)
        for (let kills = 0; kills < 5; kills += 1) {
          const before = await reader?.readMark()
          const child = spawn(process.execPath, [cli, 'move', ...words], { stdio: 'ignore' })
          const exited = once(child, 'exit')
          const hasWritten = async () =>
            child.exitCode !== null || reader === undefined || (await reader.readMark()) !== before
          await expect.poll(hasWritten, { interval: 20, timeout: 60_000 }).toBe(true)
          await new Promise((resolve) =>
            setTimeout(resolve, reader ? 150 * kills : 1_500 * (kills + 1)),
          )
          child.kill('SIGKILL')
          await exited
        }
        await reader?.close()
        const { code, stderr } = await command(words)
        expect(code, stderr).toBe(0)
        await expectFilled(expect, target, 4_000)
      })
    }
  })
})

for (const route of [
  ['mariadb', 'mysql'],
  ['redis-cluster', 'postgres-schema'],
  ['postgres', 'redis'],
] as const) {
  suiteOn(route, `rate limits between ${route.join(' and ')}`, () => {
    test('move there and back', async ({ expect }) => {
      await expectLimitsMove(expect, await Promise.all(route.map(newStore)))
    })
  })
}
