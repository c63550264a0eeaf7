/** Every pair of engines, sources of earlier releases, and real kills. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { describe, test } from 'vitest'
import { crashEverywhere, expectFilled, fill } from './crashes.ts'
import { expectProgramsGoOn } from './programs.ts'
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
  describe.concurrent('programs go on', () => {
    for (const [from, to] of [...pairs, ['postgres-schema', 'postgres-schema']] as const) {
      test(`from ${from} to ${to}.`, async ({ expect }) => {
        await expectProgramsGoOn(expect, await newStore(from), await newStore(to))
      })
    }
  })

  describe.concurrent('data of earlier releases goes on', () => {
    for (const release of ['0.2', '0.3']) {
      for (const [from, to] of [
        ['sqlite', 'mysql'],
        ['postgres', 'redis-cluster'],
        ['mariadb', 'sqlite'],
      ] as const) {
        test(`${release} from ${from} to ${to}.`, async ({ expect }) => {
          await expectProgramsGoOn(expect, await newStore(from), await newStore(to), release)
        })
      }
    }
  })

  describe.concurrent('a crash at each write', () => {
    for (const [from, to] of pairs) {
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
