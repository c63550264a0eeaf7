import { expect, it } from 'vitest'
import { History } from '../../../../../src/features/jobs/workflow/replay/history.ts'

function historyOf(...entries) {
  const history = new History('r', { decodeEntry: (_, { value }) => JSON.parse(value) })
  for (const entry of entries) history.append({ value: JSON.stringify({ atMs: 1, ...entry }) })
  return history
}

const key = 'step:1:charge'
const pivot = { type: 'started', key, pivot: true }
const cancel = { type: 'cancel' }
const refused = { type: 'ended', key, status: 'failed', error: { outcome: 'not-applied' } }

it('decides a race of a cancel and a pivot by their order', () => {
  expect(historyOf(cancel, pivot)).toMatchObject({ stop: { at: 0 }, isPastPivot: false })
  expect(historyOf(pivot, cancel)).toMatchObject({ stop: undefined, isPastPivot: true })
})

it('does not revive a refused cancel when the pivot refuses, but accepts a later one', () => {
  expect(historyOf(pivot, cancel, refused).stop).toBeUndefined()
  expect(historyOf(pivot, cancel, refused, cancel).stop).toEqual({ at: 3 })
})

it('replays a refusal with the outcome that release 0.3 gave to the function', () => {
  const failed = { type: 'failed', key, error: { outcome: 'unknown' } }
  expect(historyOf(failed, refused).records.get(key)).toMatchObject({
    error: refused.error,
    mayHaveEffect: true,
  })
})

it('refuses an entry of a later release', () => {
  expect(() => historyOf({ type: 'new' })).toThrow('upgrade this process')
})
