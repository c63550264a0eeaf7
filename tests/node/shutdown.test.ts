import { expect, it } from 'vitest'
import { limitCall } from '../../src/core/runtime/lifecycle/calls/call-limit.ts'
import { trackCalls } from '../../src/core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../src/core/runtime/lifecycle/lifecycle.ts'
import { sleep } from '../../src/core/runtime/sleep.ts'
import { eventRecorder } from '../../src/testing/event-recorder.ts'
import { withNode } from '../../src/testing/with-node.ts'

const never = () => new Promise(() => {})
const define = (node, role, steps) =>
  node.part(role, 'a', {}, () => ({ ...createLifecycle(role, steps).running, role }))

it(
  'admits the calls of running code during a stop, and refuses new ones',
  withNode(async ({ node }) => {
    const pause = (ms) => sleep(node.runtime.timers, ms)
    const calls = trackCalls(node, 'the tool')
    const nestAfter = (ms) => calls.run(() => pause(ms).then(() => calls.run(() => 'nested')))
    const running = [nestAfter(100)]
    const stopping = node.stop()
    await pause(50)
    running.push(nestAfter(150))
    await pause(100)
    running.push(nestAfter(500))
    await pause(200)
    await expect(calls.run(never)).rejects.toMatchObject({ code: 'closed' })
    expect(await Promise.all(running)).toEqual(['nested', 'nested', 'nested'])
    await stopping
  }),
)

it(
  'leaves the workers time to drain beside a call that never ends, and names that call',
  withNode(async ({ another }) => {
    const { observer, events } = eventRecorder()
    const node = another({ observe: [observer] })
    const { monotonicMs } = node.runtime.clock
    const calls = trackCalls(node, 'the tool')
    let workerMs = 0
    define(node, 'worker', {
      drain: (drainMs) => {
        workerMs = drainMs
      },
    })
    define(node, 'tool', { drain: calls.drain })
    void calls.run(never)
    const startMs = monotonicMs()
    await node.stop({ drainMs: 10_000 })
    expect(workerMs).toBeGreaterThan(4_000)
    expect(monotonicMs() - startMs).toBeCloseTo(10_000, -2)
    expect(events).toMatchObject([{ name: 'drainExpired', subject: 'the tool' }])
  }),
)

it(
  'goes on past a part that never stops, and reports it',
  withNode(async ({ another }) => {
    const { observer, events } = eventRecorder()
    const node = another({ observe: [observer] })
    const startMs = node.runtime.clock.monotonicMs()
    define(node, 'source', { close: never })
    const tool = define(node, 'tool', {})
    await node.stop({ drainMs: 1_000 })
    expect(tool.signal.aborted).toBe(true)
    expect(node.runtime.clock.monotonicMs() - startMs).toBeLessThan(6_000)
    expect(events).toMatchObject([{ name: 'partStopFailed', part: 'source "a"' }])
  }),
)

it(
  'gives back the late result of a call that its caller has left',
  withNode(async ({ node }) => {
    const undone = []
    const limit = {
      subject: 'take()',
      timeoutMs: 100,
      outcome: 'not-applied',
      undo: (value) => undone.push(value),
    }
    const call = limitCall(node.runtime, limit, () =>
      sleep(node.runtime.timers, 900).then(() => 'lease'),
    )
    await expect(call).rejects.toMatchObject({ code: 'deadline-exceeded', outcome: 'not-applied' })
    expect(undone).toEqual([])
    await node.stop()
    expect(undone).toEqual(['lease'])
  }),
)
