/** Timers of workflows on a worker whose wall clock is behind the store's. */
import { expect, it, vi } from 'vitest'
import { workflow } from '../../../../src/api/jobs.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const dayMs = 86_400_000

function skewed({ node: { runtime }, another }, skew) {
  const wallMs = () => runtime.clock.wallMs() + skew.ms
  return another({ runtime: { ...runtime, clock: { ...runtime.clock, wallMs } } })
}

const backoff = { baseMs: 60_000, capMs: 60_000, jitter: 'none' }
const failOnce = ({ attempt }) => attempt > 1 || Promise.reject(new Error('not yet'))

it.each([
  ['a sleep', (flow) => flow.sleep('wait', 60_000)],
  ['the timeout of a signal', (flow) => flow.waitForSignal('never', { timeoutMs: 60_000 })],
  ['a backoff', (flow) => flow.step('call', failOnce, { backoff })],
])('%s ends soon after the clock is corrected', (_, wait) =>
  withNode(async (given) => {
    const skew = { ms: 0 }
    await using node = skewed(given, skew)
    const waiting = workflow(node, 'waiting', {}, (_, flow) => wait(flow))
    await node.start()
    const { id } = await waiting.begin(null)
    await sleep(node.runtime.timers, 1_000)
    skew.ms = -dayMs
    await sleep(node.runtime.timers, 90_000)
    expect(await waiting.find(id)).toMatchObject({ status: 'running' })
    skew.ms = 0
    await sleep(node.runtime.timers, 30_000)
    expect(await waiting.find(id)).toMatchObject({ status: 'completed' })
  })(),
)

it.each([
  [0, 2],
  [-5_000, 2],
  [-600_000, 10],
  [-dayMs, 2],
])(
  'with a lasting skew of %i ms, a sleep keeps its length and has at most %i executions',
  (ms, max) =>
    withNode(async (given) => {
      await using node = skewed(given, { ms })
      const run = vi.fn((_, flow) => flow.sleep('wait', 900_000))
      const waiting = workflow(node, 'waiting', {}, run)
      await node.start()
      const { id } = await waiting.begin(null)
      await sleep(node.runtime.timers, 899_000)
      expect(await waiting.find(id)).toMatchObject({ status: 'running' })
      await sleep(node.runtime.timers, 2_000)
      expect(await waiting.find(id)).toMatchObject({ status: 'completed' })
      expect(run.mock.calls.length).toBeLessThanOrEqual(max)
    })(),
)
