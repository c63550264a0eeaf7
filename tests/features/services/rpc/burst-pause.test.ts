import { expect, it } from 'vitest'
import { withBurstPause } from '../../../../src/features/services/rpc/server/burst-pause.ts'

it('RP-9: a burst is read with pauses, and a lasting overload without them', async () => {
  let nowMs = 0
  let pauses = 0
  const queue = { waiting: 0 }
  // Each turn of the event loop runs one handler, which computes.
  async function next() {
    nowMs += 25
    queue.waiting -= 1
  }
  const receive = withBurstPause(
    { pause: (isPaused) => (pauses += Number(isPaused)) },
    { slice: { next }, nowMs: () => nowMs },
    () => (queue.waiting += 1),
  )
  async function pausesAmong(calls) {
    pauses = 0
    for (let index = 0; index < calls; index++) {
      receive({ startedMs: nowMs, request: { remainingMs: 1_000 }, served: { group: { queue } } })
      await new Promise(setImmediate)
    }
    return pauses
  }
  expect(await pausesAmong(5)).toBe(5)
  await pausesAmong(20)
  expect(await pausesAmong(20)).toBe(0)
  nowMs += 5_000
  queue.waiting = 0
  expect(await pausesAmong(5)).toBe(5)
})
