import { expect, it } from 'vitest'
import { OutcomeUnknownError, UnavailableError } from '../../../../src/core/errors/errors.ts'
import { applyEach, applyInBatches } from '../../../../src/tools/console/work/batches.ts'
import { applied, gone } from '../../../../src/tools/console/work/results.ts'
import { toPlainJson } from '../../../../src/tools/console/work/values.ts'

const filter = { status: 'failed' }
const listOf =
  (count) =>
  async ({ after = '0', limit }) => {
    const [from, to] = [Number(after), Math.min(count, Number(after) + limit)]
    const entries = Array.from({ length: to - from }, (_, at) => ({ id: String(from + at) }))
    return { entries, next: to < count ? String(to) : undefined }
  }

it('ends a call after a bounded number of entries, and goes on from its cursor', async () => {
  const batching = {
    list: listOf(2_500),
    apply: async ({ length }) => ({ applied: length, skipped: 0 }),
  }
  const first = await applyInBatches({ filter }, batching)
  expect(first).toEqual({ applied: 2_000, skipped: 0, next: '2000' })
  expect(await applyInBatches({ filter, after: first.next }, batching)).toEqual({
    applied: 500,
    skipped: 0,
  })
})

it('counts what was applied before and beside a failure, and reports the least certain one', async () => {
  const one = async ({ id }) => {
    if (id === '210') throw new UnavailableError('refused')
    if (id === '220') throw new OutcomeUnknownError('no answer')
    return id === '230' ? gone : applied
  }
  const acted = await applyInBatches(
    { filter },
    { list: listOf(900), apply: (ids) => applyEach(ids, one) },
  )
  expect(acted).toMatchObject({
    applied: 397,
    skipped: 1,
    failure: { outcome: 'unknown', message: 'no answer' },
  })
})

it('writes cycles, and bounds a value whose shared parts would explode', () => {
  const cycle = { set: new Set([1n]), bytes: Uint8Array.of(1, 255), self: {} }
  cycle.self = cycle
  expect(toPlainJson(cycle)).toEqual({
    set: { $set: [{ $bigint: '1' }] },
    bytes: { $bytes: '01ff' },
    self: { $circular: true },
  })
  let shared = []
  for (let depth = 0; depth < 60; depth += 1) shared = [shared, shared]
  expect(JSON.stringify(toPlainJson(shared)).length).toBeLessThan(1_000_000)
})
