import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { builtRelease, previousRelease } from '../golden/stores.mjs'
import { apiOf } from './round-trip.ts'

it('a saga keeps its types while the previous release runs one of its steps', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-values-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const input = { at: new Date(0), lines: new Map([['soap', 2]]) }
  const seen = []
  const builds = [undefined, builtRelease(previousRelease), undefined]
  for (const [turn, build] of builds.entries()) {
    const api = apiOf('sqlite', build)
    const otherwise = api.sqlite(join(folder, 'store.db'))
    const node = api.holdfast({ namespace: 'shop', otherwise, singleton: false, observe: [] })
    let isBlocked = false
    let saga = api.saga(node, 'order', { version: 1 })
    for (const step of [0, 1, 2, 3]) {
      saga = saga.step(`step-${step}`, {
        compensate() {},
        run(given, { results, signal }) {
          isBlocked = step > turn
          if (isBlocked) return new Promise((_, reject) => signal.addEventListener('abort', reject))
          seen[step] = { given, results }
          return new Date(step)
        },
      })
    }
    await node.start()
    // The previous release takes the same input for a repeat.
    await saga.begin(input, { id: '1' })
    await expect.poll(() => isBlocked, { timeout: 60_000 }).toBe(true)
    await node.stop({ drainMs: 0 })
  }
  const json = (value: unknown) => JSON.parse(JSON.stringify(value))
  expect(seen[1]).toEqual(json({ given: input, results: { 'step-0': new Date(0) } }))
  const results = { 'step-0': new Date(0), 'step-1': json(new Date(1)) }
  expect(seen[2]).toEqual({ given: input, results })
})
