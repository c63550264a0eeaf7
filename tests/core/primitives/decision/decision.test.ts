/**
 * Decisions and the right to them: one outcome, requests from outside, lost answers, formats.
 */
import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import {
  CorruptDataError,
  FormatTooNewError,
  InvalidArgumentError,
  LeaseLostError,
  OutcomeUnknownError,
} from '../../../../src/core/errors/errors.ts'
import type { RecordStore } from '../../../../src/core/ports/record-store.ts'
import { decisions } from '../../../../src/core/primitives/decision/decision.ts'
import {
  ownedMs,
  tombstoneMs,
  withDecisions,
} from '../../../scenarios/decision/decision-fixture.sim.ts'

describe('an outcome', () => {
  it('G-5: the first one wins and stays', () =>
    withDecisions(async ({ all, owned }) => {
      const own = await owned('x')
      expect(await own.settle('yes', { n: 1 })).toEqual({ outcome: 'yes', won: true })
      expect(await all.decide('x', 'no')).toEqual({ outcome: 'yes', won: false })
      expect(await all.request('x', { id: '1', body: null })).toBe('settled')
      expect(await all.find('x')).toMatchObject({
        status: 'settled',
        outcome: 'yes',
        state: { n: 1 },
      })
    }))

  it('G-5: can fall before the opening, and over the head of an owner', () =>
    withDecisions(async ({ all, owned }) => {
      await all.decide('early', 'no')
      await expect(owned('early')).rejects.toThrow(/there already/)
      const [own, late] = [await owned('y'), await owned('z')]
      await all.decide('y', 'no')
      await expect(own.save({ n: 1 })).rejects.toThrow(LeaseLostError)
      expect(own.stopped).toBeInstanceOf(LeaseLostError)
      await all.decide('z', 'no')
      expect(await late.settle('yes', {})).toEqual({ outcome: 'no', won: false })
    }))

  it('resolved, it cannot change, and the work that follows is still owned and due', () =>
    withDecisions(async ({ all, owned, records, runtime }) => {
      const own = await owned('x')
      await own.resolve('yes', { told: 0 })
      await own.save({ told: 1 })
      expect(await all.decide('x', 'no')).toEqual({ outcome: 'yes', won: false })
      expect(await all.find('x')).toMatchObject({ status: 'resolved', state: { told: 1 } })
      await sleep(runtime.timers, ownedMs + 1)
      const { records: due } = await records.take('decision', { limit: 10, holdMs: 1_000 })
      expect(due.map(({ key }) => key)).toEqual(['x'])
      expect(await own.settle('no', { told: 2 })).toMatchObject({ outcome: 'yes' })
      await sleep(runtime.timers, ownedMs + 1)
      expect((await records.take('decision', { limit: 10, holdMs: 1_000 })).records).toEqual([])
    }))

  it('only if: decides on what is there', () =>
    withDecisions(async ({ all, owned }) => {
      await owned('x')
      const when = (found: unknown): boolean => found === undefined
      expect(await all.decide('x', 'no', { when })).toBeUndefined()
      expect(await all.decide('y', 'no', { when })).toMatchObject({ won: true })
    }))

  it('is forgotten after its retention', () =>
    withDecisions(async ({ all, runtime }) => {
      await all.decide('x', 'no')
      await sleep(runtime.timers, tombstoneMs + 1_000)
      expect(await all.find('x')).toBeUndefined()
    }))
})

describe('an ownership', () => {
  it('runs out by the local clock, and then writes nothing', () =>
    withDecisions(async ({ owned, runtime, all }) => {
      const own = await owned('x')
      await sleep(runtime.timers, ownedMs + 1)
      own.reached(runtime.clock.monotonicMs())
      expect(own.stopped).toBeInstanceOf(LeaseLostError)
      await expect(own.settle('late', {})).rejects.toThrow(LeaseLostError)
      expect(await all.find('x')).toMatchObject({ status: 'open' })
    }))

  it('reports its last write as stored, even if the lease ran out before the response', () =>
    withDecisions(async ({ all, owned, runtime }) => {
      const [parked, ended, saved] = [await owned('x'), await owned('y'), await owned('z')]
      const writes = Promise.allSettled([
        parked.giveUp({ state: { isParked: true } }),
        ended.settle('yes', {}),
        saved.save({ n: 1 }),
      ])
      for (const own of [parked, ended, saved]) own.reached(runtime.clock.monotonicMs() + ownedMs)
      expect(await writes).toEqual([
        { status: 'fulfilled', value: undefined },
        { status: 'fulfilled', value: { outcome: 'yes', won: true } },
        { status: 'rejected', reason: expect.any(LeaseLostError) },
      ])
      expect(await all.find('x')).toMatchObject({ state: { isParked: true } })
    }))

  it('G-1: lost answers are settled, not guessed, and requests in between survive', () =>
    withDecisions(async ({ all, owned, lose }) => {
      lose(2)
      const own = await owned('x')
      lose(1)
      await Promise.all([own.save({ n: 1 }), all.request('x', { id: 'r', body: 1 })])
      await own.extend()
      expect(own.requests).toEqual([{ id: 'r', body: 1 }])
      lose(1)
      await own.save({ n: 2 }, ['r'])
      expect(await all.find('x')).toMatchObject({ state: { n: 2 }, requests: [] })
      lose(1)
      await own.extend().catch(() => {})
      lose(2)
      expect(await own.settle('yes', {})).toEqual({ outcome: 'yes', won: true })
    }))

  it('G-1: a request that got lost is not taken for another one that joined meanwhile', () =>
    withDecisions(async ({ all, owned, records, runtime }) => {
      await owned('x')
      // The first write never arrives; before it is sent again, somebody else's request is stored.
      let isFirst = true
      const unlucky: RecordStore = {
        ...records,
        async put(write) {
          if (!isFirst) return records.put(write)
          isFirst = false
          expect(await all.request('x', { id: 'other', body: 1 })).toBe('stored')
          throw new OutcomeUnknownError('nobody knows that nothing happened')
        },
      }
      const requester = decisions(runtime, unlucky)
      expect(await requester.request('x', { id: 'mine', body: 2 })).toBe('stored')
      const requests = [
        { id: 'other', body: 1 },
        { id: 'mine', body: 2 },
      ]
      expect(await all.find('x')).toMatchObject({ requests })
    }))

  it('given up, it is due when it said, or when somebody asks for something', () =>
    withDecisions(async ({ all, owned, records, runtime }) => {
      const due = async () => {
        const { records: found } = await records.take('decision', { limit: 10, holdMs: 1_000 })
        return found.map(({ key }) => key)
      }
      await (await owned('later')).giveUp({ state: {}, dueInMs: 2_000 })
      await (await owned('parked')).giveUp({ state: {} })
      const request = await owned('asked')
      await all.request('asked', { id: 'r', body: 1 })
      await request.giveUp({ state: {} })
      expect(await due()).toEqual(['asked'])
      await sleep(runtime.timers, 2_001)
      expect(await due()).toContain('later')
      await sleep(runtime.timers, 100_000)
      expect(await due()).not.toContain('parked')
      await all.request('parked', { id: 'r', body: 'wake' })
      expect(await due()).toEqual(['parked'])
    }))
})

describe('limits and formats', () => {
  it('G-11: at most 32 requests wait', () =>
    withDecisions(async ({ all, owned }) => {
      await owned('x')
      for (let index = 0; index < 32; index += 1) {
        expect(await all.request('x', { id: `${index}`, body: 0 })).toBe('stored')
      }
      expect(await all.request('x', { id: '0', body: 0 })).toBe('stored')
      expect(await all.request('x', { id: 'one more', body: 0 })).toBe('full')
    }))

  it('G-10: reads what this version wrote; refuses what is newer or damaged', () =>
    withDecisions(async ({ all, records }) => {
      const write = (key: string, value: string) =>
        records.put({ space: 'decision', key, value, expected: 'absent' })
      await write(
        'open',
        '{"format":2,"status":"open","epoch":3,"stamp":"s","owner":"a","requests":[],"state":{"n":1}}',
      )
      await write(
        'done',
        '{"format":2,"status":"settled","epoch":4,"stamp":"s","requests":[],"outcome":"yes","state":null}',
      )
      await write('new', '{"format":3,"status":"open"}')
      await write('bad', '{"format":2}')
      const open = { key: 'open', status: 'open', epoch: 3, owner: 'a' }
      expect(await all.find('open')).toEqual({ ...open, state: { n: 1 }, requests: [] })
      expect(await all.find('done')).toMatchObject({ status: 'settled', epoch: 4, outcome: 'yes' })
      await expect(all.find('new')).rejects.toThrow(FormatTooNewError)
      await expect(all.find('bad')).rejects.toThrow(CorruptDataError)
    }))

  it('G-9: bad input is refused', () =>
    withDecisions(async ({ all }) => {
      await expect(all.find('')).rejects.toThrow(InvalidArgumentError)
      await expect(all.decide('x', 1n)).rejects.toThrow(InvalidArgumentError)
      await expect(all.request('x', { id: '', body: 1 })).rejects.toThrow(InvalidArgumentError)
    }))
})
