import { expect, it } from 'vitest'
import {
  pruneFrames,
  totalWeights,
} from '../../../../src/core/observability/profiling/call-tree.ts'
import { allowInspector } from '../../../../src/core/observability/profiling/inspector.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

it('a call tree that is too large loses its lightest frames and none of its weight', () => {
  const frame = (parent: number, name: string, self: number) => ({
    parent,
    name,
    self,
    file: '',
    line: 0,
  })
  const frames = [
    frame(-1, 'root', 0),
    frame(0, 'rare', 1),
    frame(1, 'rarer', 2),
    frame(0, 'serve', 0),
    frame(3, 'parse', 4),
    frame(3, 'sign', 80),
  ]
  const kept = pruneFrames(frames, 3)
  expect(kept).toEqual([frame(-1, 'root', 3), frame(0, 'serve', 4), frame(1, 'sign', 80)])
  expect(totalWeights(kept)).toEqual([87, 84, 80])
})

it(
  'the inspector is off unless allowed, only for those who may act, and ends after ten minutes',
  withNode(async ({ node }) => {
    const run = async (name: string, access: 'view' | 'act', input: unknown = null) => {
      const request = { name: `inspector/${name}`, access, input, timeoutMs: 1_000 }
      const result = await node.publications.run(request, node.signal)
      return 'json' in result ? JSON.parse(result.json) : result.error.code
    }
    expect(await run('open', 'act')).toBe('invalid-argument')
    const allowed = allowInspector(node)
    expect(await run('evaluate', 'act', { expression: '1' })).toBe('closed')
    const [replaced, session] = [await run('open', 'act'), await run('open', 'act')]
    for (const name of ['open', 'evaluate', 'capture', 'close']) {
      expect(await run(name, 'view', session)).toBe('forbidden')
    }
    expect(await run('capture', 'act', replaced)).toBe('closed')
    // The session counts; the expression is missing.
    expect(await run('evaluate', 'act', session)).toBe('invalid-argument')
    await sleep(node.runtime.timers, 601_000)
    expect(await run('evaluate', 'act', session)).toBe('closed')
    await allowed.stop()
    expect(await run('open', 'act')).toBe('invalid-argument')
  }),
)
