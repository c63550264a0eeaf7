/** What an `onCancel` handler gets from the handle of a detached child. */
import { refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { test } from '../virtual-time.ts'

describe('a detached child in an onCancel handler', () => {
  const define = (calls, work) => (node) => {
    const child = job(node, 'child')
    child.consume(work)
    return workflow(node, 'w', {}, async (delayMs: number, flow) => {
      const begun = await flow.begin('child', child, 'input', { detached: true, delayMs })
      flow.onCancel('bye', async (cleanup) => {
        await cleanup.sleep('before', 2_000)
        const results = await Promise.all([begun.result(), begun.result()])
        await cleanup.step('report', () => void calls.push(...results))
        await cleanup.sleep('after', 1_000)
      })
      await flow.waitForSignal('never')
    })
  }

  for (const [when, delayMs] of [
    ['before the cancel', 0],
    ['before the handler asks', 2_000],
    ['while the handler waits', 10_000],
  ]) {
    test(`gives its result if it ends ${when}`, async ({ node, pass }) => {
      const calls = []
      const runs = define(calls, () => 'done')(node)
      await runs.begin(delayMs, { id: 'r' })
      await pass(1_000)
      await runs.cancel('r')
      await pass(20_000)
      expect([(await runs.find('r')).status, calls]).toEqual(['cancelled', ['done', 'done']])
    })
  }

  for (const [command, result] of [
    ['retry', 'input'],
    ['skip', undefined],
  ]) {
    test(`parks the run with its own error, until a ${command}`, async ({ node, pass }) => {
      const calls = []
      let count = 0
      const runs = define(calls, (input) => (++count === 1 ? refuse('closed') : input))(node)
      await runs.begin(5_000, { id: 'r' })
      await pass(1_000)
      await runs.cancel('r')
      await pass(20_000)
      expect((await runs.find('r')).parked).toMatchObject({ error: { code: 'refused' } })
      expect(await runs[command]('r')).toBe(true)
      await pass(20_000)
      expect([(await runs.find('r')).status, calls]).toEqual(['cancelled', [result, result]])
    })
  }
})
