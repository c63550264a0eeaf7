/**
 * Idempotency as a user writes it, over a node.
 */
import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { idempotency } from '../../../../src/features/transactions/idempotency/idempotency.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const ttlMs = 1_000

describe('idempotency', () => {
  it(
    'IK-1: whoever comes second gets the answer of the first, on another node too',
    withNode(async ({ node, another }) => {
      const other = another()
      let worked = 0
      const work = async () => {
        worked += 1
        await sleep(node.runtime.timers, 300)
        return { paid: 499 }
      }
      const request = { cents: 499, to: 'shop' }
      const first = idempotency(node, 'charge', { ttlMs }).run('r-1', request, work)
      await sleep(node.runtime.timers, 50)
      const there = idempotency(other, 'charge', { ttlMs })
      const hasty = await there.run('r-1', request, work)
      expect(hasty).toEqual({ status: 'in-progress', retryAfterMs: expect.any(Number) })
      const sameInOtherOrder = { to: 'shop', cents: 499 }
      const patient = await there.run('r-1', sameInOtherOrder, work, { waitMs: 5_000 })
      expect(patient).toEqual({ status: 'replayed', response: { paid: 499 } })
      expect(await first).toEqual({ status: 'executed', response: { paid: 499 } })
      expect(worked).toBe(1)
      await other.stop()
    }),
  )

  it(
    'IK-1: the first answer is exactly what a repeat gets',
    withNode(async ({ node }) => {
      const charges = idempotency(node, 'charge', { ttlMs })
      const results = {
        date: { at: new Date(0), none: undefined, list: [undefined] },
        nothing: undefined,
        null: null,
        text: 'x',
      }
      for (const [id, response] of Object.entries(results)) {
        const first = await charges.run(id, {}, async () => response as unknown)
        const repeat = await charges.run(id, {}, async () => 'never')
        expect(first).toStrictEqual({ ...repeat, status: 'executed' })
        expect(repeat.status).toBe('replayed')
      }
      const dated = await charges.run('date', {}, async () => results.date)
      expect(dated).toStrictEqual({
        status: 'replayed',
        response: { at: new Date(0), list: [undefined] },
      })
    }),
  )

  it(
    'IK-5: a refusal is an answer, returned or thrown; repeats get the same',
    withNode(async ({ node }) => {
      const charges = idempotency(node, 'charge', { ttlMs })
      const soldOut = refuse('sold out', { sku: 'kelp' })
      const works = { returned: async () => soldOut, thrown: () => Promise.reject(soldOut) }
      for (const [id, work] of Object.entries(works)) {
        for (const each of [work, async () => 'never']) {
          await expect(charges.run<string>(id, {}, each)).rejects.toMatchObject({
            code: 'refused',
            outcome: 'not-applied',
            message: 'sold out',
            details: { sku: 'kelp' },
          })
        }
      }
    }),
  )

  it(
    'IK-2: another request under the same id is refused, another name is another matter',
    withNode(async ({ node }) => {
      const charges = idempotency(node, 'charge', { ttlMs })
      await charges.run('r-1', { cents: 1 }, async () => 'charged')
      const other = charges.run('r-1', { cents: 2 }, async () => 'again')
      await expect(other).rejects.toMatchObject({ code: 'id-reused', outcome: 'invalid' })
      const refunds = idempotency(node, 'refund', { ttlMs })
      expect(await refunds.run('r-1', { cents: 2 }, async () => 'refunded')).toEqual({
        status: 'executed',
        response: 'refunded',
      })
      // 'a' and 'b/c' is not 'a/b' and 'c'.
      for (const [name, id] of [
        ['a', 'b/c'],
        ['a/b', 'c'],
      ] as const) {
        const { status } = await idempotency(node, name, { ttlMs }).run(id, {}, async () => 1)
        expect(status).toBe('executed')
      }
    }),
  )

  it(
    'IK-3: the next attempt goes on from what the last one saved, under the same id',
    withNode(async ({ node }) => {
      const charges = idempotency(node, 'charge', { ttlMs })
      const seen: unknown[] = []
      const failing = charges.run('r-1', {}, async ({ id, saved, save }) => {
        seen.push([id, saved])
        await save({ charged: 'c-7' })
        throw new Error('the printer is on fire')
      })
      await expect(failing).rejects.toThrow('on fire')
      await charges.run('r-1', {}, async ({ id, saved }) => void seen.push([id, saved]))
      expect(seen).toEqual([
        ['6:charge/r-1', undefined],
        ['6:charge/r-1', { charged: 'c-7' }],
      ])
    }),
  )

  it(
    'stopping the node lets work end in time, and then aborts it and ends the waits',
    withNode(async ({ node, another }) => {
      const leaving = another()
      const charges = idempotency(leaving, 'charge', { ttlMs })
      const { timers } = node.runtime
      const short = charges.run('short', {}, () => sleep(timers, 500).then(() => 'done'))
      const long = charges.run('long', {}, ({ signal }) => sleep(timers, 60_000, { signal }))
      await sleep(timers, 50)
      const waiting = charges.run('long', {}, async () => 'never', { waitMs: 60_000 })
      const ended = Promise.allSettled([waiting, long])
      await leaving.stop({ drainMs: 1_000 })
      expect(await short).toEqual({ status: 'executed', response: 'done' })
      expect((await ended).map(({ reason }) => reason.outcome)).toEqual(['not-applied', 'unknown'])
      await expect(charges.run('new', {}, async () => 1)).rejects.toMatchObject({ code: 'closed' })
    }),
  )

  it(
    'IK-6, G-9: what the types forbid is refused by name, and never a TypeError',
    withNode(async ({ node }) => {
      const refused = { code: 'invalid-argument' }
      const charges = idempotency(node, 'charge', { ttlMs })
      for (const value of [null, Number.NaN, -1, 1e300, '', '\ud800'] as never[]) {
        for (const define of [
          () => idempotency(node, value, { ttlMs }),
          () => idempotency(node, 'odd', value),
          () => idempotency(node, 'odd', { ttlMs: value }),
          () => idempotency(node, 'odd', { ttlMs, retainMs: value }),
        ]) {
          expect(define).toThrow(expect.objectContaining(refused))
        }
        await expect(charges.run(value, {}, async () => 1)).rejects.toMatchObject(refused)
      }
      await expect(charges.run('id', 'x'.repeat(2_000_000), async () => 1)).rejects.toMatchObject(
        refused,
      )
      for (const id of ['  ', 'x'.repeat(256)]) {
        await expect(charges.run(id, {}, async () => 1)).rejects.toMatchObject(refused)
      }
    }),
  )
})
