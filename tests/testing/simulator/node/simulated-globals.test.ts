/** The simulator's globals, where Node's behaviour is easy to miss. */
import { expect, it } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { getSimulatedGlobals } from '../../../../src/testing/simulator/node/simulated-globals.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

it(
  'refresh restarts a timer that has fired, but not one that was cleared',
  withNode(async ({ node: { runtime } }) => {
    const globals = getSimulatedGlobals(runtime)
    const fired = []
    const start = (name) => globals['setTimeout()'](() => fired.push(name), 10)
    const cleared = start('cleared')
    const again = start('again')
    globals['clearTimeout()'](cleared)
    cleared.refresh()
    await sleep(runtime.timers, 20)
    again.refresh()
    await sleep(runtime.timers, 20)
    globals['clearTimeout()'](Number(again.refresh()))
    await sleep(runtime.timers, 20)
    expect(fired).toEqual(['again', 'again'])
  }),
)

it(
  'randomFillSync fills an ArrayBuffer, and counts in elements',
  withNode(async ({ node: { runtime } }) => {
    const fill = getSimulatedGlobals(runtime)['crypto.randomFillSync()']
    expect(new Uint32Array(fill(new ArrayBuffer(8))).map(Math.sign).join()).toBe('1,1')
    expect(fill(new Uint32Array(4), 1, 2).map(Math.sign).join()).toBe('0,1,1,0')
  }),
)
