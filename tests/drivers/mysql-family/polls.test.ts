import { expect, it } from 'vitest'
import { inVirtualTime } from '../../../src/api/testing.ts'
import { alignedDelayMs } from '../../../src/core/primitives/calls/shared-polls.ts'
import { createPolls } from '../../../src/drivers/mysql-family/polls.ts'

it('an aligned delay is never longer, and ends together with those of other intervals', () => {
  for (const nowMs of [0, 3, 249, 250, 1_777])
    for (const delayMs of [250, 400, 500, 800, 1_000, 2_000]) {
      const alignedMs = alignedDelayMs(nowMs, delayMs)
      expect([alignedMs > 0, alignedMs <= delayMs, (nowMs + alignedMs) % 250]).toEqual([
        true,
        true,
        0,
      ])
    }
})

it('a table that keeps failing does not keep failing the polls of other ports', () =>
  inVirtualTime(async (_, { timers }) => {
    const polls = ['jobs', 'caches', 'logs'].map((answer) => ({ columns: '', answer }))
    let isLocked = false
    let statements = 0
    const { poll } = createPolls(timers, async (text, lists) => {
      statements += 1
      if (isLocked && text.includes('jobs')) throw new Error('locked')
      return lists.flatMap((list) => JSON.parse(list).map(([n, answer]) => ({ n, answer })))
    })
    async function round() {
      statements = 0
      const answers = polls.map((one) => poll(one, one.answer).then(String, () => 'failed'))
      return [...(await Promise.all(answers)), statements]
    }
    await round()
    expect(await round()).toEqual(['jobs', 'caches', 'logs', 1])
    isLocked = true
    await round()
    await round()
    expect(await round()).toEqual(['failed', 'caches', 'logs', 2])
    isLocked = false
    await round()
    expect(await round()).toEqual(['jobs', 'caches', 'logs', 1])
  }))
