import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import {
  client,
  procedure,
  rollout,
  serve,
  service,
  streamOf,
} from '../../../../src/api/services.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { recordedEvents } from '../../../scenarios/recorded-events.sim.ts'

const bug = () => {
  throw new Error('a bug')
}
const plain = { ask: procedure() }
const streamed = { ask: procedure({ output: streamOf(z.number()) }) }
const good = () => 1
async function* items() {
  yield 1
}
async function* broken() {
  yield bug()
}
async function* invalid() {
  yield 'one'
}

/** Rolls out `next` beside `present` under load. Each is the procedures and their one handler. */
function ends(status, { present, next, called = (present ?? next)[0], healthy, failures, abort }) {
  return withNode(async ({ node, another }) => {
    const hosts = []
    const rules = { service: 'prices', percents: [50, 100], everyMs: 1_000, callsMin: 20 }
    const canary = rollout(node, 'prices', {
      ...rules,
      healthy: healthy ?? ((one, other) => one.errorShare <= other.errorShare + 0.2),
    })
    await node.start()
    // The id decides which users get the canary.
    const { id } = await canary.begin({ release: 'next' }, { id: 'next' })
    for (const [release, given] of Object.entries({ present, next })) {
      if (given === undefined) continue
      const host = another({
        release,
        runtime: { ...node.runtime, identity: { ...node.runtime.identity, process: release } },
      })
      const handlers = Object.fromEntries(Object.keys(given[0]).map((name) => [name, given[1]]))
      serve(host, service('prices', { procedures: given[0] }), handlers)
      hosts.push(host)
      await host.start()
    }
    await sleep(node.runtime.timers, 500)
    const prices = client(node, service('prices', { procedures: called }), { timeoutMs: 1_000 })
    let failed = 0
    for (let call = 0; call < 400 && (call % 20 > 0 || !(await canary.find(id)).end); call++) {
      try {
        const caller = new AbortController()
        if (abort) node.runtime.timers.schedule(50, () => caller.abort(abort))
        const result = await prices.ask(1, { key: `user-${call}`, signal: caller.signal })
        if (result?.[Symbol.asyncIterator]) for await (const _ of result);
      } catch {
        failed += 1
      }
      await sleep(node.runtime.timers, 20)
    }
    const { end } = await canary.find(id)
    await Promise.all(hosts.map((host) => host.stop()))
    expect(end?.status).toBe(status)
    if (failures !== undefined) expect(failed).toBe(failures)
  })
}

describe('a rollout counts what callers got', () => {
  const checked = { ask: procedure({ output: z.number() }) }
  const oneWay = { ask: procedure({ oneWay: true }) }
  const broke = {
    'a stream that throws': { present: [streamed, items], next: [streamed, broken] },
    'an invalid item': { present: [streamed, items], next: [streamed, invalid] },
    'invalid output': { present: [checked, good], next: [checked, () => 'one'] },
    'a stricter input': {
      present: [plain, good],
      next: [{ ask: procedure({ input: z.string() }) }, good],
    },
    'a missing procedure': {
      present: [plain, good],
      next: [{ quote: procedure() }, good],
      failures: 0,
    },
    'a one-way handler that throws': { present: [oneWay, () => {}], next: [oneWay, bug] },
    'a rule that throws': { present: [plain, good], next: [plain, good], healthy: bug },
  }
  for (const [name, given] of Object.entries(broke))
    it(`rolls back for ${name}`, ends('rolled-back', given))

  let calls = 0
  const stalling = (_, { signal }) =>
    calls++ % 3 === 0 ||
    new Promise((resolve) => signal.addEventListener('abort', () => resolve(1)))
  const stalls = { present: [plain, good], next: [plain, stalling] }
  it(
    'ignores cancellations that both releases have',
    ends('committed', { ...stalls, present: stalls.next, abort: 'no longer needed' }),
  )
  it(
    'rolls back if only calls of the canary are cancelled',
    ends('rolled-back', { ...stalls, abort: 'too late' }),
  )
  it(
    "rolls back for a signal's timeout",
    ends('rolled-back', { ...stalls, abort: new DOMException('late', 'TimeoutError') }),
  )

  it('commits the first release', ends('committed', { next: [plain, good] }))
  it(
    'commits if the rule asks for more calls',
    ends('committed', {
      present: [plain, good],
      next: [plain, good],
      healthy: ({ calls }) => calls >= 60,
    }),
  )

  const events = recordedEvents()
  it(
    'says what it waits for',
    withNode(
      async ({ node }) => {
        const canary = rollout(node, 'prices', {
          service: 'prices',
          percents: [100],
          everyMs: 10_000,
          healthy: () => true,
        })
        await node.start()
        await canary.begin({ release: 'next' })
        await sleep(node.runtime.timers, 75_000)
        expect(events.of('rolloutWaiting')).toMatchObject([
          { reason: expect.stringContaining('no process') },
        ])
      },
      { observe: events.observe },
    ),
  )
})
