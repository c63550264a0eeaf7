import { createHook } from 'node:async_hooks'
import { expect, it, onTestFinished } from 'vitest'
import { nodeTimers } from '../../../../src/core/runtime/nodejs/clock.ts'

it('leaves no async resource open after close, and still runs deferred callbacks', async () => {
  // Holding the resources keeps the garbage collector from destroying them.
  const open = new Map()
  const hook = createHook({
    init: (id, type, _, resource) => void (type === 'holdfast' && open.set(id, resource)),
    destroy: (id) => void open.delete(id),
  }).enable()
  onTestFinished(() => void hook.disable())
  const timers = nodeTimers()
  expect(open.size).toBe(1)
  timers.close()
  await new Promise<void>((resolve) => timers.deferIsolated(resolve))
  await expect.poll(() => open.size).toBe(0)
})
