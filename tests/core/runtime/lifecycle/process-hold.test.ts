import { expect, onTestFinished, test, vi } from 'vitest'
import {
  createDeadline,
  createDeadlines,
} from '../../../../src/core/runtime/lifecycle/deadlines.ts'
import { processHold } from '../../../../src/core/runtime/lifecycle/process-hold.ts'
import { nodeClock, nodeTimers } from '../../../../src/core/runtime/nodejs/clock.ts'

function watchedTimers() {
  const timers = nodeTimers()
  const spy = vi.spyOn(globalThis, 'setTimeout')
  onTestFinished(() => {
    spy.mockRestore()
    timers.close()
  })
  return { timers, references: () => spy.mock.results.map(({ value }) => value.hasRef()) }
}

test('calls share one timer, which keeps the process alive only while one is pending', () => {
  const { timers, references } = watchedTimers()
  const hold = processHold(timers)
  for (let round = 0; round < 3; round += 1) {
    hold.begin()
    hold.begin()
    hold.end()
    expect(references()).toEqual([true])
    hold.end()
    expect(references()).toEqual([false])
  }
})

test('so do the deadlines of a busy list', () => {
  const { timers, references } = watchedTimers()
  const clock = nodeClock()
  const pending = createDeadlines(clock, timers, { keepsAlive: true, areFixed: true })
  for (let round = 0; round < 20; round += 1) {
    const deadline = createDeadline(clock.monotonicMs() + 60_000, () => {})
    pending.add(deadline)
    expect(references()).toEqual([true])
    pending.remove(deadline)
  }
  expect(references()).toEqual([false])
})
