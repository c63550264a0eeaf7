import { expect, it } from 'vitest'
import { createDueClock } from '../../../src/drivers/sqlite/due-clock.ts'

it('a pause between the readings of the two clocks does not set the due clock ahead', () => {
  let nowMs = 1_000
  let pauseMs = 500
  function read() {
    const readMs = nowMs
    nowMs += pauseMs
    pauseMs = 0
    return readMs
  }
  const readClock = createDueClock({ wallMs: read, monotonicMs: read, bootId: 'boot' })
  readClock()
  nowMs += 100
  expect(readClock().wallMs).toBe(nowMs)
})
