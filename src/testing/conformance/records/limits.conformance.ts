/**
 * Record cases for argument validation. A value at each limit is accepted, and one beyond it is rejected before anything is
 * sent.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { Addition, RecordWrite } from '../../../core/ports/record-store.ts'
import { checkEqual, checkRejects } from '../assertions.ts'
import { creation, mustPut, type RecordCase } from './record-fixture.ts'

export const limitCases: readonly RecordCase[] = [
  {
    name: 'names and values up to their limits are kept, beyond them refused by name',
    shows: ['IK-6', 'G-9', 'G-11'],
    async run({ store, unique }) {
      const space = unique('records')
      const { valueMaxBytes, due } = store.capabilities
      const tooLong = `"${'é'.repeat(Math.ceil(valueMaxBytes / 2))}"`
      const bad: readonly [string, RecordWrite][] = [
        ['an empty key', creation(space, '')],
        ['a blank key', creation(space, ' \t')],
        ['a key of 513 characters', creation(space, 'k'.repeat(513))],
        ['half a surrogate pair in a key', creation(space, '\ud800')],
        ['U+0000 in a key', creation(space, 'a\0')],
        ['an empty space', creation('', 'a')],
        ['a space of 101 characters', creation('s'.repeat(101), 'a')],
        ['a value that is larger in bytes than allowed', creation(space, 'a', { value: tooLong })],
        ['half a surrogate pair in a value', creation(space, 'a', { value: '"\ud800"' })],
        ['U+0000 in a value', creation(space, 'a', { value: '"\0"' })],
        ['a new record without a value', { space, key: 'a', expected: 'absent' }],
        ['a version below 1', creation(space, 'a', { expected: 0n })],
        ['no number', creation(space, 'a', { expiresInMs: Number.NaN })],
        ['a negative end', creation(space, 'a', { expiresInMs: -1 })],
      ]
      for (const [what, write] of bad) {
        await checkRejects(store.put(write), InvalidArgumentError, what)
      }
      if (due) {
        const half = store.put(creation(space, 'a', { dueInMs: 0.5 }))
        await checkRejects(half, InvalidArgumentError, 'half a delay')
      }
      checkEqual(await store.list(space, { limit: 10 }), [], 'nothing was written')
      const long = 's'.repeat(100 - space.length) + space
      const value = `"${'v'.repeat(Math.min(valueMaxBytes, 1_000_000) - 2)}"`
      await mustPut(store, creation(long, '漢'.repeat(512), { value }))
      checkEqual((await store.get(long, '漢'.repeat(512)))?.value, value, 'the longest record')
    },
  },
  {
    name: 'additions, pages and takes outside their limits are refused by name',
    shows: ['G-11'],
    async run({ store, unique }) {
      const space = unique('records')
      const bad: readonly [string, Addition][] = [
        ['half a number', { by: 0.5 }],
        ['an unsafe number', { by: 2 ** 53 }],
        ['an unsafe bound', { by: 1, max: 2 ** 53 }],
        ['an empty id', { by: 1, id: '' }],
        ['a long id', { by: 1, id: 'i'.repeat(201) }],
        ['a minute more than 7 days', { by: 1, id: 'a', retainMs: 604_860_000 }],
      ]
      for (const [what, addition] of bad) {
        await checkRejects(store.add(space, 'n', addition), InvalidArgumentError, what)
      }
      checkEqual(await store.get(space, 'n'), undefined, 'nothing was added')
      for (const limit of [0, 1_001, 1.5]) {
        await checkRejects(store.list(space, { limit }), InvalidArgumentError, `${limit} a page`)
      }
      const { due, dueStepMs } = store.capabilities
      if (!due) return
      const hold = { limit: 1, holdMs: 60_000 }
      const takes = [
        { limit: 0 },
        { limit: 101 },
        { holdMs: dueStepMs - 1 },
        { holdMs: 86_400_001 },
      ]
      for (const more of takes) {
        const take = store.take(space, { ...hold, ...more })
        await checkRejects(take, InvalidArgumentError, JSON.stringify(more))
      }
    },
  },
]
