import { describe, expect, it } from 'vitest'
import { type Runtime, sleep, type Timers } from '../../../../src/api/runtime.ts'
import { inVirtualTime } from '../../../../src/api/testing.ts'
import {
  InvalidArgumentError,
  KeyReusedError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../../src/core/errors/errors.ts'
import type { RecordStore } from '../../../../src/core/ports/record-store.ts'
import { IdempotentKeys } from '../../../../src/features/transactions/idempotency/idempotent-keys.ts'
import type { World } from '../../../../src/testing/simulator/world.ts'
import { openUnreliableRecords } from '../../../scenarios/decision/unreliable-store.sim.ts'

const request = { request: 'amount=10', waitMs: 0 }
const holdMs = 1_000
const options = { name: 'pay', holdMs, retainMs: 60_000 }

function withKeys(
  body: (keys: IdempotentKeys, runtime: Runtime, world: World) => Promise<void>,
): Promise<void> {
  return inVirtualTime(async (world, runtime) => {
    const keys = new IdempotentKeys(runtime, await openUnreliableRecords(runtime), options)
    await body(keys, runtime, world)
  })
}

describe('one key, one answer', () => {
  it('IK-1: of two at once one works, the other waits for the answer', () =>
    withKeys(async (keys, runtime) => {
      let worked = 0
      const work = async () => {
        worked += 1
        await sleep(runtime.timers, 300)
        return { status: 201, headers: { location: '/payments/7' }, body: 'done' }
      }
      const patient = { ...request, waitMs: 5_000 }
      const both = await Promise.all([keys.run('k', patient, work), keys.run('k', patient, work)])
      expect(worked).toBe(1)
      expect(both.map(({ status }) => status).sort()).toEqual(['executed', 'replayed'])
      const [one, other] = both.map((response) => 'response' in response && response.response)
      expect(one).toEqual(other)
    }))

  it('IK-1: or is told that it is under way, and replays later', () =>
    withKeys(async (keys, runtime) => {
      const first = keys.run('k', request, async () => {
        await sleep(runtime.timers, 3_000) // longer than the hold: it is renewed
        return 'done'
      })
      await sleep(runtime.timers, 2_000)
      const hasty = await keys.run('k', request, async () => 'again')
      expect(hasty).toMatchObject({ status: 'in-progress' })
      expect(await first).toEqual({ status: 'executed', response: 'done' })
      const late = await keys.run('k', request, async () => 'again')
      expect(late).toEqual({ status: 'replayed', response: 'done' })
    }))

  it('G-8: the wait can be aborted', () =>
    withKeys(async (keys, runtime) => {
      const first = keys.run('k', request, () => sleep(runtime.timers, 2_000))
      await sleep(runtime.timers, 100)
      const stop = new AbortController()
      const waiting = keys.run(
        'k',
        { ...request, waitMs: 60_000, signal: stop.signal },
        async () => {},
      )
      runtime.timers.schedule(200, () => stop.abort())
      await expect(waiting).rejects.toMatchObject({ code: 'cancelled' })
      await first
    }))

  it('IK-2: other content is refused while the first is still at work', () =>
    withKeys(async (keys, runtime) => {
      const first = keys.run('k', request, () => sleep(runtime.timers, 500))
      await sleep(runtime.timers, 100)
      const other = keys.run('k', { ...request, request: 'other' }, async () => {})
      await expect(other).rejects.toThrow(KeyReusedError)
      await first
    }))
})

describe('cost', () => {
  it('a key is two writes, and no timer of its own', () =>
    inVirtualTime(async (_world, runtime) => {
      const records = await openUnreliableRecords(runtime)
      const calls = { put: 0, get: 0, take: 0, timers: 0 }
      const counted: RecordStore = {
        ...records,
        put(write) {
          calls.put += 1
          return records.put(write)
        },
        get(...place) {
          calls.get += 1
          return records.get(...place)
        },
        take(...args) {
          calls.take += 1
          return records.take(...args)
        },
      }
      const timers: Timers = {
        ...runtime.timers,
        schedule(...timer) {
          calls.timers += 1
          return runtime.timers.schedule(...timer)
        },
      }
      const keys = new IdempotentKeys({ ...runtime, timers }, counted, options)
      const ids = Array.from({ length: 100 }, (_, index) => `k-${index}`)
      await Promise.all(ids.map((id) => keys.run(id, request, async () => 1)))
      expect(calls).toEqual({ put: 200, get: 0, take: 0, timers: 1 })
    }))
})

describe('failures', () => {
  it('IK-5: a failure that may pass frees the key at once', () =>
    withKeys(async (keys) => {
      const begun: number[] = []
      for (const error of [
        new UnavailableError('x'),
        new OutcomeUnknownError('y'),
        new Error('z'),
      ]) {
        const work = keys.run('k', request, async ({ record }) => {
          begun.push(record.attempts)
          throw error
        })
        await expect(work).rejects.toThrow(error.message)
      }
      const result = await keys.run('k', request, async ({ record }) => {
        begun.push(record.attempts)
        return 'at last'
      })
      expect(result).toEqual({ status: 'executed', response: 'at last' })
      expect(begun).toEqual([1, 2, 3, 4])
    }))

  it('IK-5: an error that is an answer is kept and thrown again', () =>
    withKeys(async (keys) => {
      let worked = 0
      const work = async () => {
        worked += 1
        throw new InvalidArgumentError('amount is -1')
      }
      await expect(keys.run('k', request, work)).rejects.toThrow(InvalidArgumentError)
      const again = keys.run('k', request, work)
      await expect(again).rejects.toMatchObject({
        code: 'invalid-argument',
        outcome: 'unknown',
        message: 'amount is -1',
      })
      expect(worked).toBe(1)
    }))

  it('IK-5: a response that cannot be kept does not make the work be done again', () =>
    withKeys(async (keys) => {
      let worked = 0
      const work = async () => {
        worked += 1
        return 'x'.repeat(70_000)
      }
      for (let round = 0; round < 2; round += 1) {
        const result = keys.run('k', request, work)
        await expect(result).rejects.toMatchObject({ code: 'invalid-argument' })
      }
      expect(worked).toBe(1)
    }))

  it('IK-5: after the retention the key is fresh, also if it was never finished', () =>
    withKeys(async (keys, runtime) => {
      await keys.run('k', request, async () => 1)
      await keys.run('l', request, () => Promise.reject(new UnavailableError('x'))).catch(() => {})
      await sleep(runtime.timers, 61_000)
      for (const key of ['k', 'l']) {
        const result = await keys.run(key, request, async ({ record }) => record.attempts)
        expect(result).toEqual({ status: 'executed', response: 1 })
      }
    }))
})

describe('an owner who goes away', () => {
  it('IK-3: is taken over from the recovery point, and refused when he comes late', () =>
    withKeys(async (keys, runtime, world) => {
      const events: unknown[] = []
      const sleeper = world.machine('machine').process('sleeper', async (own) => {
        const mine = new IdempotentKeys(own, await openUnreliableRecords(own), options)
        const result = await mine.run('k', { ...request, waitMs: 1_000 }, async (attempt) => {
          await attempt.save({ charged: 'c-7' })
          await sleep(own.timers, 300)
          return 'from the sleeper'
        })
        events.push(result)
        await new Promise(() => {})
      })
      await sleep(runtime.timers, 100)
      sleeper.pause(5_000)
      const patient = { ...request, waitMs: 4_000 }
      const outcome = await keys.run('k', patient, async ({ record }) => [
        record.attempts,
        record.saved,
      ])
      expect(outcome).toEqual({ status: 'executed', response: [2, { charged: 'c-7' }] })
      await sleep(runtime.timers, 10_000)
      expect(events).toMatchObject([{ response: [2, { charged: 'c-7' }] }])
    }))

  it('IK-3: who saves after a takeover is refused and gets the answer of the new owner', () =>
    withKeys(async (keys, runtime, world) => {
      const events: unknown[] = []
      const sleeper = world.machine('machine').process('sleeper', async (own) => {
        const mine = new IdempotentKeys(own, await openUnreliableRecords(own), options)
        const result = await mine.run('k', { ...request, waitMs: 1_000 }, async (attempt) => {
          await sleep(own.timers, 300)
          await attempt.save('too late')
          return 'from the sleeper'
        })
        events.push(result)
        await new Promise(() => {})
      })
      await sleep(runtime.timers, 100)
      sleeper.pause(5_000)
      const outcome = await keys.run('k', { ...request, waitMs: 4_000 }, async () => 'from here')
      expect(outcome).toEqual({ status: 'executed', response: 'from here' })
      await sleep(runtime.timers, 10_000)
      expect(events).toEqual([{ status: 'replayed', response: 'from here' }])
    }))
})
