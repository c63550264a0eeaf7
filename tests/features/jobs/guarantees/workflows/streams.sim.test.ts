/** Where the reader of a stream starts and ends. */
import { workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { all, range } from '../helpers.ts'
import { test } from '../virtual-time.ts'

describe('stream', () => {
  const emitting = (node) =>
    workflow(node, 'w', {}, async (waits, flow) => {
      for (const value of range(12)) flow.emit('s', value)
      if (waits) await flow.waitForSignal('never')
    })

  test('starts at null, and continues after a cursor of two digits', async ({ node }) => {
    const runs = emitting(node)
    await runs.run(false, { id: 'r' })
    const items = await all(runs.stream('r', 's', { after: null }))
    expect(items.map(({ value }) => value)).toEqual(range(12))
    expect(await all(runs.stream('r', 's', { after: items[9].cursor }))).toEqual(items.slice(10))
  })

  for (const last of [0, 11]) {
    test(`ends at an abort after the value ${last}`, async ({ node }) => {
      const runs = emitting(node)
      await runs.begin(true, { id: 'r' })
      const controller = new AbortController()
      const values = []
      for await (const { value } of runs.stream('r', 's', { signal: controller.signal })) {
        values.push(value)
        if (value === last) controller.abort()
      }
      expect(values).toEqual(range(last + 1))
    })
  }

  test('throws if the run is discarded while it is read', async ({ node }) => {
    const runs = emitting(node)
    await runs.run(false, { id: 'r' })
    async function read() {
      for await (const _ of runs.stream('r', 's')) await runs.discard('r')
    }
    await expect(read()).rejects.toThrow(
      'run "r" of workflow "w" was removed before its stream could be read',
    )
  })
})
