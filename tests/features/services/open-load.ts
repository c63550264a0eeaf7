/** Load in virtual time whose arrivals do not wait for replies, and a backend for it. */
import { expect } from 'vitest'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'

/** @returns the end of each call: `ok`, or the code of its error. */
async function arrivals(
  { timers }: Runtime,
  perSecond: number,
  forMs: number,
  call: () => Promise<unknown>,
): Promise<Promise<string>[]> {
  const ends: Promise<string>[] = []
  for (let atMs = 0; atMs < forMs; atMs += 10) {
    while (ends.length < (atMs * perSecond) / 1_000) {
      ends.push(
        call().then(
          () => 'ok',
          ({ code }) => code,
        ),
      )
    }
    await sleep(timers, 10)
  }
  return ends
}

export async function count(ends: readonly Promise<unknown>[], end: string): Promise<number> {
  return (await Promise.all(ends)).filter((one) => one === end).length
}

/** Like a connection pool: first in, first out, and without regard to deadlines. */
export function workerPool({ timers }: Runtime, workers: number, takesMs: number) {
  const tails = Array.from({ length: workers }, () => Promise.resolve())
  let calls = 0
  return (): Promise<void> => {
    const index = calls++ % workers
    tails[index] = tails[index].then(() => sleep(timers, takesMs))
    return tails[index]
  }
}

/** @returns the share of the capacity that was used once the overload had settled. */
export async function overload(
  runtime: Runtime,
  capacity: number,
  times: number,
  call: () => Promise<unknown>,
): Promise<number> {
  const before = await arrivals(runtime, capacity / 2, 2_000, call)
  await arrivals(runtime, times * capacity, 5_000, call)
  const during = await arrivals(runtime, times * capacity, 5_000, call)
  await arrivals(runtime, capacity / 2, 2_000, call)
  const after = await arrivals(runtime, capacity / 2, 2_000, call)
  expect(await count([...before, ...after], 'ok')).toBe(before.length + after.length)
  return (await count(during, 'ok')) / (5 * capacity)
}
