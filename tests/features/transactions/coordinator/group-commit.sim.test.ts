/** Transactions with remote steps share the commits of the log under load, and only then wait for each other. */
import { expect, it } from 'vitest'
import { remoteBranch, saga, tcc, twoPhaseCommit } from '../../../../src/api/transactions.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { fakeServices } from './fake-services.ts'

const kinds = { tcc, saga, twoPhaseCommit }

it.each([
  ['tcc', 48, true],
  ['saga', 48, true],
  ['tcc', 4, false],
  ['twoPhaseCommit', 16, false],
] as const)('%s with %i callers: writes are grouped: %s', (kind, callers, isGrouped) =>
  withNode(async (fixture) => {
    const { clock, timers } = fixture.node.runtime
    const respondedAtMs = new Map<number, number>()
    const { node } = await fakeServices(fixture, async ({ body }) => {
      await sleep(timers, 200 + 2 * Number(body))
      respondedAtMs.set(Number(body), clock.monotonicMs())
    })
    const records = await node.port('records')
    const { put } = records
    const writes: { atMs: number; delayMs: number }[] = []
    records.put = (write) => {
      const [atMs, sinceMs] = [
        clock.monotonicMs(),
        respondedAtMs.get(Number(write.key.split('/')[2])),
      ]
      if (write.space === 'decision' && sinceMs) writes.push({ atMs, delayMs: atMs - sinceMs })
      return put(write)
    }
    const place = kinds[kind](node, 'place', { version: 1, concurrency: callers })
    place.step('a', { remote: remoteBranch('http://127.0.0.1/stock') })
    await node.start()
    await Promise.all(Array.from({ length: callers }, (_, id) => place.run(id, { id: String(id) })))
    await node.stop()
    expect(writes.some(({ delayMs }) => delayMs > 0)).toBe(isGrouped)
    expect(new Set(writes.map(({ atMs }) => atMs)).size < writes.length / 2).toBe(isGrouped)
  })(),
)
