import { expect, it } from 'vitest'
import { inVirtualTime } from '../../../../src/api/testing.ts'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import {
  isolateBlocked,
  lockTimeoutsMs,
} from '../../../../src/drivers/shared/connection/blocked-requests.ts'

it('retries blocked requests on two connections, and fails them when their rows stay locked', () =>
  inVirtualTime(async (_, { timers }) => {
    const locked = new Set(['a', 'b', 'c', 'd', 'e'])
    let retries = 0
    let retriesMax = 0
    const send = isolateBlocked<string, string>({
      timers,
      keyOf: (key) => key,
      isLockTimeout: (error) => error instanceof UnavailableError,
      async send(keys, lockTimeoutMs) {
        if (!keys.some((key) => locked.has(key))) return keys
        const count = Number(lockTimeoutMs === lockTimeoutsMs.retry)
        retries += count
        retriesMax = Math.max(retriesMax, retries)
        await sleep(timers, lockTimeoutMs)
        retries -= count
        throw new UnavailableError('lock timeout')
      },
    })
    const responses = await send(['a', 'b', 'free', 'c', 'd', 'e'])
    expect(responses[2]).toBe('free')
    locked.delete('e')
    const outcomes = await Promise.all(
      responses.map((one) => Promise.resolve(one).catch(({ outcome }) => outcome)),
    )
    expect(outcomes).toEqual([
      'not-applied',
      'not-applied',
      'free',
      'not-applied',
      'not-applied',
      'e',
    ])
    expect(retriesMax).toBe(2)
  }))
