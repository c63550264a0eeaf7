import { expect, it } from 'vitest'
import { inVirtualTime } from '../../../../src/api/testing.ts'
import { notifier } from '../../../../src/core/runtime/notifier.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { alignedWaits } from '../../../../src/drivers/shared/sql-queue/aligned-waits.ts'

/** Each waiter starts after its delay, and waits for a second three times. @returns when those waits ended. */
async function endsOf(runtime: Runtime, delaysMs: readonly number[]): Promise<number[][]> {
  const { clock, timers } = runtime
  const wait = alignedWaits(runtime)
  const startedMs = clock.monotonicMs()
  const ends = delaysMs.map(async (delayMs) => {
    const [woken, { signal }] = [notifier(timers), new AbortController()]
    const endsMs: number[] = []
    await sleep(timers, delayMs)
    while (endsMs.length < 3) {
      await wait(woken, 1_000, signal)
      endsMs.push(Math.round((clock.monotonicMs() - startedMs) / 100) * 100)
    }
    return endsMs
  })
  await sleep(timers, 5_000) // the waits are in the background
  return Promise.all(ends)
}

it('a wait that is alone takes its full time, also after a timeout', () =>
  inVirtualTime(async (_, runtime) => {
    expect(await endsOf(runtime, [0])).toEqual([[1_000, 2_000, 3_000]])
  }))

it('waits that start at different times fall into step', () =>
  inVirtualTime(async (_, runtime) => {
    expect(await endsOf(runtime, [0, 300, 800])).toEqual([
      [1_000, 1_800, 2_800],
      [1_000, 1_800, 2_800],
      [1_800, 2_800, 3_800],
    ])
  }))
