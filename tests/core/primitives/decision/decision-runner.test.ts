/**
 * The runner of due decisions: takeover, limits by kind, one timer for all, and quiet processes.
 */
import { describe, expect, it } from 'vitest'
import { type Runtime, sleep } from '../../../../src/api/runtime.ts'
import { inVirtualTime } from '../../../../src/api/testing.ts'
import { CapabilityMissingError, LeaseLostError } from '../../../../src/core/errors/errors.ts'
import { type Observer, silentObserver } from '../../../../src/core/observability/observer.ts'
import type { RecordStore } from '../../../../src/core/ports/record-store.ts'
import type {
  DecisionKind,
  DecisionRunner,
} from '../../../../src/core/primitives/decision/decision-runner.ts'
import { PollingRunner } from '../../../../src/core/primitives/decision/polling-runner.ts'
import type { Ownership } from '../../../../src/core/primitives/decision/types.ts'
import { killableRuntime } from '../../../../src/testing/conformance/killable-runtime.ts'
import { openUnreliableRecords } from '../../../scenarios/decision/unreliable-store.sim.ts'

type Job = Ownership<unknown, unknown>
type Kind = DecisionKind<unknown, unknown>

function kindOf(prefix: string, work: Kind['work'], more: Partial<Kind> = {}): Kind {
  return { prefix, concurrency: 16, ttlMs: 1_000, accepts: () => true, work, ...more }
}

async function runnerOn(
  runtime: Runtime,
  kinds: readonly Kind[],
  { records, observer = silentObserver }: { records?: RecordStore; observer?: Observer } = {},
): Promise<DecisionRunner> {
  const store = records ?? (await openUnreliableRecords(runtime))
  const runner = new PollingRunner({ runtime, records: store, observer })
  for (const kind of kinds) runner.add(kind)
  runner.start()
  return runner
}

const settle: Kind['work'] = async (own) => void (await own.settle('done', own.state))

describe('takeover', () => {
  it('G-4: another goes on from the last state with a higher epoch; the old owner is refused', () =>
    inVirtualTime(async (_world, runtime) => {
      const killable = killableRuntime(runtime)
      const lost: Job[] = []
      const doomed = kindOf('job/a/', async (own) => {
        await own.save({ n: 1 })
        lost.push(own)
        killable.die()
        await new Promise(() => {})
      })
      // Its store outlives it: a paused process comes back to a store that answers.
      const first = await runnerOn(killable.runtime, [doomed], {
        records: await openUnreliableRecords(runtime),
      })
      await first.open(doomed, '1', () => ({ n: 0 }))
      const seen: unknown[] = []
      const heir = kindOf('job/a/', async (own, isNew) => {
        seen.push([own.epoch, own.state, isNew])
        await settle(own, isNew)
      })
      const second = await runnerOn(runtime, [heir])
      await sleep(runtime.timers, 3_000)
      expect(seen).toEqual([[2, { n: 1 }, false]])
      await expect(lost[0]?.settle('old', {})).resolves.toEqual({ outcome: 'done', won: false })
      await second.close(new Error('over'))
    }))

  it('what follows from an outcome is taken up, too', () =>
    inVirtualTime(async (_world, runtime) => {
      const killable = killableRuntime(runtime)
      const doomed = kindOf('job/a/', async (own) => {
        await own.resolve('yes', { told: 0 })
        killable.die()
      })
      const first = await runnerOn(killable.runtime, [doomed])
      first.open(doomed, '1', () => ({})).catch(() => {})
      await sleep(runtime.timers, 100)
      const seen: unknown[] = []
      const heir = kindOf('job/a/', async (own, isNew) => {
        seen.push(own.outcome)
        await settle(own, isNew)
      })
      const second = await runnerOn(runtime, [heir])
      await sleep(runtime.timers, 3_000)
      expect(seen).toEqual(['yes'])
      await second.close(new Error('over'))
    }))

  it('a damaged record is told once, and hides nothing', () =>
    inVirtualTime(async (_world, runtime) => {
      const events: string[] = []
      const observer = { ...silentObserver, event: (name: string) => events.push(name) }
      const records = await openUnreliableRecords(runtime)
      const write = { space: 'decision', expected: 'absent', dueInMs: 0 } as const
      await records.put({ ...write, key: 'job/a/bad', value: '{"format":2}' })
      const value =
        '{"format":2,"status":"open","epoch":0,"stamp":"s","requests":[],"state":{"n":1}}'
      await records.put({ ...write, key: 'job/a/good', value })
      const seen: string[] = []
      const kind = kindOf('job/a/', async (own, isNew) => {
        seen.push(own.key)
        await settle(own, isNew)
      })
      const runner = await runnerOn(runtime, [kind], { records, observer })
      await sleep(runtime.timers, 60_000)
      expect(seen).toEqual(['job/a/good'])
      expect(events).toEqual(['decisionUnreadable'])
      await runner.close(new Error('over'))
    }))
})

describe('work in flight', () => {
  it('is kept alive by one timer for all, however long it takes', () =>
    inVirtualTime(async (_world, runtime) => {
      let timers = 0
      const counted: Runtime = {
        ...runtime,
        timers: {
          ...runtime.timers,
          schedule(delayMs, callback, options) {
            timers += 1
            return runtime.timers.schedule(delayMs, callback, options)
          },
        },
      }
      const lost: unknown[] = []
      const slow = kindOf(
        'job/slow/',
        async (own, isNew) => {
          await sleep(runtime.timers, 20_000)
          if (own.stopped) lost.push(own.stopped)
          await settle(own, isNew)
        },
        { concurrency: 200 },
      )
      const runner = await runnerOn(counted, [slow])
      const ids = Array.from({ length: 200 }, (_, index) => `${index}`)
      await Promise.all(ids.map((id) => runner.open(slow, id, () => ({}))))
      await sleep(runtime.timers, 19_000)
      expect(runner.running()).toHaveLength(200)
      // 200 works, each alive for 19 s with a right of one second.
      expect(timers).toBeLessThan(200)
      await runner.drain()
      expect(lost).toEqual([])
      await runner.close(new Error('over'))
    }))

  it('G-11: each kind has room of its own, and a long row of one does not hide another', () =>
    inVirtualTime(async (_world, runtime) => {
      let [now, peak, quickMs, ended] = [0, 0, 0, 0]
      const slow = kindOf(
        'job/slow/',
        async (own, isNew) => {
          now += 1
          peak = Math.max(peak, now)
          await sleep(runtime.timers, 1_000)
          now -= 1
          ended += 1
          await settle(own, isNew)
        },
        { concurrency: 2 },
      )
      const quick = kindOf('job/quick/', async (own, isNew) => {
        quickMs = runtime.clock.monotonicMs()
        await settle(own, isNew)
      })
      const opener = new PollingRunner({
        runtime,
        records: await openUnreliableRecords(runtime),
        observer: silentObserver,
      })
      for (const kind of [slow, quick]) opener.add(kind)
      // Not started, so it leaves all of them to others.
      for (let index = 0; index < 250; index += 1) await opener.open(slow, `${index}`, () => ({}))
      await opener.open(quick, '1', () => ({}))
      const startMs = runtime.clock.monotonicMs()
      const runner = await runnerOn(runtime, [slow, quick])
      await sleep(runtime.timers, 20_000)
      expect(quickMs - startMs).toBeLessThan(3_000)
      expect(peak).toBe(2)
      expect(ended).toBeGreaterThan(34) // of 40: the slots are hardly ever empty
      await runner.close(new LeaseLostError('over'))
    }))

  it('a crowd that nobody here can serve does not hide the rest', () =>
    inVirtualTime(async (_world, runtime) => {
      const heard: number[] = []
      const kinds = [kindOf('job/strange/', settle), kindOf('job/mine/', settle)] as const
      const records = await openUnreliableRecords(runtime)
      const opener = new PollingRunner({ runtime, records, observer: silentObserver })
      for (const kind of kinds) opener.add(kind)
      for (let index = 0; index < 150; index += 1) await opener.open(kinds[0], `${index}`, () => 0)
      await opener.open(kinds[1], '1', () => ({}))
      const runner = await runnerOn(runtime, [kinds[1]])
      runner.hearOfForeign('job/', (due) => heard.push(due.length))
      await sleep(runtime.timers, 30_000)
      const mine = await records.get('decision', 'job/mine/1')
      expect(mine?.value).toContain('"settled"')
      expect(heard.at(-1)).toBe(150)
      await runner.close(new Error('over'))
    }))
})

it('drains the backlog of a full kind beside an idle one without waiting for regular polls', () =>
  inVirtualTime(async (_world, runtime) => {
    let settledCount = 0
    const work: Kind['work'] = async (own, isNew) => {
      await sleep(runtime.timers, 5)
      await settle(own, isNew)
      settledCount += 1
    }
    const busy = kindOf('job/busy/', work, { ttlMs: 10_000, concurrency: 4 })
    const idle = kindOf('job/idle/', settle, { ttlMs: 10_000, concurrency: 100 })
    const runner = await runnerOn(runtime, [busy, idle])
    const ids = Array.from({ length: 400 }, (_, index) => `${index}`)
    await Promise.all(ids.map((id) => runner.open(busy, id, () => 0)))
    await sleep(runtime.timers, 3_000)
    expect(settledCount).toBe(400)
    await runner.close(new Error('over'))
  }))

it('resumes a released decision early, but not after it has had another owner', () =>
  inVirtualTime(async (_world, runtime) => {
    const epochs: number[] = []
    const kind = kindOf('job/a/', async (own) => {
      epochs.push(own.epoch)
      await own.giveUp({ state: 0, dueInMs: 60_000 })
    })
    const runner = await runnerOn(runtime, [kind])
    await runner.open(kind, '1', () => 0)
    for (const isClaimed of [true, false]) {
      await sleep(runtime.timers, 100)
      expect(await runner.resume('job/a/1', 1)).toBe(isClaimed)
    }
    expect(epochs).toEqual([1, 2])
    await runner.close(new Error('over'))
  }))

describe('a process with nothing to do', () => {
  it('looks once in five seconds at most, whatever the others do', () =>
    inVirtualTime(async (_world, runtime) => {
      const records = await openUnreliableRecords(runtime)
      let calls = 0
      const counting: RecordStore = {
        ...records,
        take(space, options) {
          calls += 1
          return records.take(space, options)
        },
        put(write) {
          calls += 1
          return records.put(write)
        },
        get(space, key) {
          calls += 1
          return records.get(space, key)
        },
      }
      const kind = kindOf(
        'job/a/',
        async (own, isNew) => {
          await own.save({ n: 1 })
          await sleep(runtime.timers, 20)
          await settle(own, isNew)
        },
        { ttlMs: 10_000 },
      )
      const busy = await runnerOn(runtime, [kind], { records })
      const idle = await runnerOn(runtime, [kind], { records: counting })
      await sleep(runtime.timers, 100)
      calls = 0
      for (let index = 0; index < 1_000; index += 1) {
        await busy.open(kind, `${index}`, () => ({}))
        await sleep(runtime.timers, 50)
      }
      expect(calls).toBeGreaterThan(5)
      expect(calls).toBeLessThanOrEqual(11)
      await Promise.all([busy.close(new Error('over')), idle.close(new Error('over'))])
    }))

  it('refuses an engine without due times at its start, by name', () =>
    inVirtualTime(async (_world, runtime) => {
      const records = await openUnreliableRecords(runtime)
      const capabilities = { ...records.capabilities, due: false, dueStepMs: 0 }
      const starting = runnerOn(runtime, [], { records: { ...records, capabilities } })
      await expect(starting).rejects.toThrow(CapabilityMissingError)
      await expect(starting).rejects.toThrow(/capabilities\.due/)
    }))
})
