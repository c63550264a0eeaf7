import { describe, expect, it, vi } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { barrier } from '../../../../src/features/coordination/barrier/barrier.ts'
import { latch } from '../../../../src/features/coordination/barrier/latch.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const ttlMs = 1_000

describe('barrier', () => {
  it(
    'LX-3: nobody goes on before all have come, round after round, and no round mixes with the next',
    withNode(async ({ node, another }) => {
      const nodes = [node, another(), another()]
      const entered = [0, 0, 0]
      const party = async (index: number): Promise<void> => {
        const stocktake = barrier(nodes[index] ?? node, 'stocktake', { parties: 3, ttlMs })
        for (let round = 1; round <= 10; round += 1) {
          await sleep(node.runtime.timers, 30 * node.runtime.random.fraction('work'))
          entered[index] = round
          await stocktake.enter('2026')
          expect(Math.min(...entered)).toBeGreaterThanOrEqual(round)
        }
      }
      await Promise.all([party(0), party(1), party(2)])
    }),
  )

  it(
    'LX-3, G-8: who gives up is taken back, and the others wait on',
    withNode(async ({ node }) => {
      const stocktake = barrier(node, 'stocktake', { parties: 2, ttlMs })
      const cancel = new AbortController()
      const first = stocktake.enter('2026', { signal: cancel.signal })
      const given = expect(first).rejects.toMatchObject({ code: 'cancelled' })
      await sleep(node.runtime.timers, 100)
      cancel.abort()
      await given
      let isThrough = false
      const second = stocktake.enter('2026').then(() => {
        isThrough = true
      })
      await sleep(node.runtime.timers, 5 * ttlMs)
      expect(isThrough).toBe(false)
      await stocktake.enter('2026')
      await second
    }),
  )

  it(
    'LX-3: a party that gives up after its round is complete passes with the others',
    withNode(async ({ node, another }) => {
      vi.spyOn(await node.port('records'), 'watch').mockReturnValue(() => {})
      const options = { parties: 2, ttlMs: 60_000 }
      const cancel = new AbortController()
      const first = barrier(node, 'stocktake', options).enter('2026', { signal: cancel.signal })
      await sleep(node.runtime.timers, 100)
      await barrier(another(), 'stocktake', options).enter('2026')
      cancel.abort()
      await expect(first).resolves.toBeUndefined()
    }),
  )

  it('LX-3: a dead party breaks the round for all who wait, and the next round is whole', async () => {
    const report = await simulate({ durationMs: 60_000 }, (world) => {
      const parties = { parties: 4, ttlMs }
      let starts = 0
      const dying = world.process('dying', async (node) => {
        starts += 1
        if (starts === 1) await barrier(node, 'b', parties).enter('a')
      })
      for (const name of ['one', 'two']) {
        world.process(name, async (node) => {
          const meeting = barrier(node, 'b', parties)
          const code = await meeting.enter('a').then(
            () => 'entered',
            (error: { code: string }) => error.code,
          )
          if (code !== 'lease-lost') world.fail('unbroken', code)
          world.reached('heard of it')
          await barrier(node, 'c', { parties: 2, ttlMs }).enter('again')
          world.reached('met again')
        })
      }
      world.client('fate', async (runtime) => {
        await sleep(runtime.timers, 500)
        dying.kill()
        await sleep(runtime.timers, 20_000)
      })
    })
    expectClean(report)
    expect(report.reached).toEqual({ 'heard of it': 1, 'met again': 1 })
  })

  it('LX-3: a party that crashed while it waited alone does not count in a later round', async () => {
    const report = await simulate({ durationMs: 60_000 }, (world) => {
      const parties = { parties: 2, ttlMs }
      let starts = 0
      let entered = 0
      const dying = world.process('dying', async (node) => {
        starts += 1
        if (starts === 1) await barrier(node, 'b', parties).enter('a')
      })
      for (const delayMs of [10_000, 15_000]) {
        world.process(`after-${delayMs}`, async (node) => {
          const meeting = barrier(node, 'b', parties)
          await sleep(node.runtime.timers, delayMs)
          entered += 1
          await meeting.enter('a')
          if (entered < 2) world.fail('early', 'one party passed alone')
          world.reached('met')
        })
      }
      world.client('fate', async (runtime) => {
        await sleep(runtime.timers, 500)
        dying.kill()
        await sleep(runtime.timers, 20_000)
      })
    })
    expectClean(report)
    expect(report.reached).toEqual({ met: 1 })
  })
})

describe('latch', () => {
  it(
    'wakes the last of many waiters without waiting for its poll',
    withNode(async ({ node, another }) => {
      const { clock, timers } = node.runtime
      const tills = latch(another(), 'tills', { parties: 1 })
      const waits = Array.from({ length: 12 }, (_, day) => tills.wait(`day-${day}`))
      await sleep(timers, 100)
      const beganMs = clock.monotonicMs()
      for (let day = 11; day >= 0; day -= 1) {
        await latch(node, 'tills', { parties: 1 }).countDown(`day-${day}`, { id: 'till' })
        await waits[day]
      }
      expect(clock.monotonicMs() - beganMs).toBeLessThan(3_000)
    }),
  )

  it(
    'LX-4: opens when all have counted down, each once, and stays open',
    withNode(async ({ node, another }) => {
      const tills = latch(node, 'tills', { parties: 3 })
      const others = latch(another(), 'tills', { parties: 3 })
      let isOpen = false
      const waiting = others.wait('monday').then(() => {
        isOpen = true
      })
      await Promise.all([1, 2, 3].map(() => tills.countDown('monday', { id: 'till-1' })))
      await tills.countDown('monday', { id: 'till-2' })
      await sleep(node.runtime.timers, 20_000)
      expect(isOpen).toBe(false)
      await others.countDown('monday', { id: 'till-3' })
      await waiting
      await tills.wait('monday')
      await tills.countDown('monday', { id: 'till-4' })
      await tills.wait('monday')
    }),
  )

  it(
    'G-8: stopping the node ends the wait',
    withNode(async ({ another }) => {
      const other = another()
      const waiting = latch(other, 'tills', { parties: 3 }).wait('monday')
      const ended = expect(waiting).rejects.toMatchObject({ code: 'closed' })
      await sleep(other.runtime.timers, 100)
      await other.stop()
      await ended
    }),
  )
})

describe('many callers in one process', () => {
  it(
    'share the reads and writes of a latch',
    withNode(async ({ node }) => {
      const records = await node.port('records')
      const [get, put] = [vi.spyOn(records, 'get'), vi.spyOn(records, 'put')]
      const imported = latch(node, 'imported', { parties: 200 })
      const ids = Array.from({ length: 200 }, (_, index) => `file-${index}`)
      await Promise.all([
        ...ids.map(() => imported.wait('monday')),
        ...ids.map((id) => imported.countDown('monday', { id })),
      ])
      expect(get.mock.calls.length + put.mock.calls.length).toBeLessThan(20)
    }),
  )

  it(
    'pass a barrier in whole rounds, without conflicts',
    withNode(async ({ node }) => {
      const put = vi.spyOn(await node.port('records'), 'put')
      const stocktake = barrier(node, 'stocktake', { parties: 10, ttlMs: 60_000 })
      await Promise.all(Array.from({ length: 100 }, () => stocktake.enter('2026')))
      const versions = await Promise.all(put.mock.results.map(({ value }) => value))
      expect(versions).not.toContain(undefined)
    }),
  )
})
