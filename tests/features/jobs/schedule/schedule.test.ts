import { describe, expect, it } from 'vitest'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import {
  type ScheduledRun,
  type ScheduleOptions,
  schedule,
} from '../../../../src/features/jobs/schedule/schedule.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const everyTenSeconds = { cron: '*/10 * * * * *', timeZone: 'UTC', ttlMs: 2_000 } as const

function scheduled(
  node: HoldfastNode,
  run: ScheduleOptions['run'],
  more: Partial<ScheduleOptions> = {},
): void {
  schedule(node, 'report', { ...everyTenSeconds, run, ...more })
}

describe('schedule', () => {
  it(
    'a wrong cron line is named with its schedule and its field',
    withNode(async ({ node }) => {
      const define = (cron: string) => () => scheduled(node, () => {}, { cron })
      expect(define('0 25 * * *')).toThrow(
        'cron of the schedule "report" is "0 25 * * *" in the time zone "UTC": field 2 (hour) is "25"',
      )
      expect(define('0 0 3 * * MOO')).toThrow('field 6 (day of the week) is "MOO"')
      expect(define('*/0 * * * *')).toThrow('field 1 (minute) is "*/0"')
    }),
  )

  it(
    'JS-1: of three processes one runs each due time, never early, under its own id',
    withNode(async ({ node, another }) => {
      const { clock, timers } = node.runtime
      const runs: ScheduledRun[] = []
      const nodes = [node, another(), another()]
      for (const one of nodes) {
        scheduled(one, async (run) => {
          expect(clock.wallMs()).toBeGreaterThanOrEqual(run.due.getTime())
          expect(clock.wallMs()).toBeLessThan(run.due.getTime() + 2_000)
          runs.push(run)
          await sleep(timers, 500)
        })
      }
      await Promise.all(nodes.map((one) => one.start()))
      await sleep(timers, 100_000)
      expect(runs).toHaveLength(10)
      const dues = runs.map(({ due }) => due.getTime())
      expect(dues).toEqual(dues.map((_, index) => (dues[0] ?? 0) + index * 10_000))
      expect(new Set(runs.map(({ id }) => id)).size).toBe(10)
      await Promise.all(nodes.slice(1).map((one) => one.stop()))
    }),
  )

  it(
    'JS-5: a process that stops in the middle leaves its run to another, under the same id',
    withNode(async ({ node, another }) => {
      const { timers } = node.runtime
      const ids: string[] = []
      const first = another()
      scheduled(first, async ({ id, signal }) => {
        ids.push(id)
        await sleep(timers, 60_000, { signal })
      })
      await first.start()
      await sleep(timers, 10_500)
      scheduled(node, ({ id }) => void ids.push(id))
      await node.start()
      await first.stop({ drainMs: 100 })
      await sleep(timers, 2_000)
      expect(ids).toHaveLength(2)
      expect(ids[1]).toBe(ids[0])
    }),
  )

  it(
    'JS-5: a run that is not over is waited for, replaced, or joined by the next',
    withNode(async ({ another }) => {
      const seen: Record<string, string[]> = {}
      for (const overlap of ['forbid', 'replace', 'allow'] as const) {
        const node = another({ namespace: overlap })
        const { clock, timers } = node.runtime
        const events: string[] = []
        let startMs = 0
        scheduled(
          node,
          async ({ due, signal }) => {
            startMs ||= due.getTime()
            const name = (due.getTime() - startMs) / 1_000
            const report = (what: string): void => {
              events.push(`${name} ${what} ${Math.floor((clock.wallMs() - startMs) / 1_000)}`)
            }
            report('begins')
            await sleep(timers, 25_000, { signal }).then(
              () => report('ends'),
              () => report('aborted'),
            )
          },
          { overlap },
        )
        await node.start()
        while (events.length < 4) await sleep(timers, 100)
        seen[overlap] = events.slice(0, 4)
        await node.stop({ drainMs: 0 })
      }
      expect(seen).toEqual({
        forbid: ['0 begins 0', '0 ends 25', '20 begins 25', '20 ends 50'],
        replace: ['0 begins 0', '0 aborted 10', '10 begins 10', '10 aborted 20'],
        allow: ['0 begins 0', '10 begins 10', '20 begins 20', '0 ends 25'],
      })
    }),
  )

  it(
    'JS-2: a wall clock that is set back or forward runs nothing twice',
    withNode(async ({ node, world }) => {
      const { timers, identity } = node.runtime
      const dues: number[] = []
      scheduled(node, ({ due }) => void dues.push(due.getTime()), { missed: 'all' })
      await node.start()
      await sleep(timers, 30_000)
      world.faults.stepWallClock(identity.machine, -25_000)
      await sleep(timers, 60_000)
      world.faults.stepWallClock(identity.machine, 45_000)
      await sleep(timers, 120_000)
      expect(dues.length).toBeGreaterThan(18)
      expect(dues).toEqual(dues.map((_, index) => (dues[0] ?? 0) + index * 10_000))
    }),
  )

  it(
    'what throws or takes too long has failed, and the next runs when it is due',
    withNode(async ({ another }) => {
      const events: string[] = []
      const event = (name: string): void => void events.push(name)
      const node = another({ observe: [{ event }] })
      let runs = 0
      scheduled(
        node,
        async () => {
          runs += 1
          if (runs === 1) throw new Error('no paper')
          if (runs === 2) await new Promise(() => {})
        },
        { timeoutMs: 1_000 },
      )
      await node.start()
      await sleep(node.runtime.timers, 45_000)
      expect(runs).toBe(4)
      expect(events.filter((name) => name === 'scheduledRunFailed')).toHaveLength(2)
      await node.stop()
    }),
  )
})
