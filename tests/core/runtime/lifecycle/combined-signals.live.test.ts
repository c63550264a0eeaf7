import { once } from 'node:events'
import { setImmediate } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, it } from 'vitest'
import { anySignal, onAbort } from '../../../../src/core/runtime/lifecycle/shared-signal.ts'

setFlagsFromString('--expose-gc')
const collectGarbage = runInNewContext('gc')

/** A weak reference keeps its target until the end of the current job. */
async function usedHeapBytes() {
  for (let pass = 0; pass < 2; pass += 1) {
    await setImmediate()
    collectGarbage()
  }
  return process.memoryUsage().heapUsed
}

const eachWay = it.each([
  ['directly', (signal) => signal],
  ['through another combination', (signal) => anySignal([signal])],
])

/** Node stops protecting a timeout from the collector when its last listener is removed. */
function combineAfterUse(stopped, wrap) {
  const timeout = AbortSignal.timeout(100)
  const signal = anySignal([stopped, wrap(timeout)])
  onAbort(timeout, () => {})()
  return signal
}

eachWay('a timeout that is combined %s outlasts a garbage collection', async (_, wrap) => {
  const { signal: stopped } = new AbortController()
  const signal = combineAfterUse(stopped, wrap)
  const later = AbortSignal.timeout(200)
  const hasPassed = once(later, 'abort')
  await setImmediate()
  collectGarbage()
  await hasPassed
  expect(signal.reason?.name).toBe('TimeoutError')
})

eachWay('a source that is combined %s keeps nothing of finished calls', async (_, wrap) => {
  const source = new AbortController()
  const shared = wrap(source.signal)
  const waiting = new Promise((resolve) =>
    anySignal([shared]).addEventListener('abort', resolve, { once: true }),
  )
  const before = await usedHeapBytes()
  for (let round = 0; round < 20; round += 1) {
    for (let call = 0; call < 1_500; call += 1) anySignal([shared, new AbortController().signal])
    await usedHeapBytes()
  }
  // A weak reference for each call would take about 60 bytes.
  expect(((await usedHeapBytes()) - before) / 30_000).toBeLessThan(25)

  source.abort('stopped')
  expect((await waiting).target.reason).toBe('stopped')
})
