/**
 * Conformance of a `JobStore` that has `output`: the output of a job, and clearing a part of its journal.
 */
import type { StoredValue } from '../../../core/ports/data/stored-values.ts'
import type { JobWrite } from '../../../core/ports/jobs/job-exchange.ts'
import type { JobStore } from '../../../core/ports/jobs/job-store.ts'
import { type JournalEntry, neverMs } from '../../../core/ports/jobs/stored-job.ts'
import { check, checkEqual } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'
import { endMove, idsOf, oddText, optionalJobCase } from './job-fixture.ts'

const leased = { id: 'a', lease: 'L' } as const
const keyed = (...keys: string[]): JournalEntry[] =>
  keys.map((key) => ({ value: `of ${key}`, key }))
const numbers = (from: number, length: number): string[] =>
  Array.from({ length }, (_, index) => `${from + index}`)

export const keepsLaterCases: readonly ConformanceCase<JobStore>[] = [
  optionalJobCase('keeps the later entries of a journal behind the new ones', async (fixture) => {
    const { store, name, addLeased, get, write } = fixture
    await addLeased({ id: 'a' }, true)
    for (const [seen, added] of [
      [3, 1],
      [1, 4],
      [2, 2],
      [2, 0],
      [0, 2],
    ] as const) {
      const later = [...keyed(oddText), { value: '' }, ...keyed('last')]
      const entries = keyed(...numbers(100, added))
      await write({ ...leased, clears: true, entries: [...keyed(...numbers(0, seen)), ...later] })
      const result = await write({ ...leased, seen, clears: true, keepsLater: true, entries })
      const claim = `${added} entries in place of ${seen}`
      checkEqual(
        [result, (await get('a'))?.entries],
        [
          { outcome: 'applied', state: 'running', status: 'running', entries: added + 3 },
          added + 3,
        ],
        claim,
      )
      await write({ id: 'a', entries: keyed('next') })
      const journal = [...entries, ...later, ...keyed('next')]
      checkEqual(await store.journal(name, 'a', 0, 99), journal, `the journal with ${claim}`)
      checkEqual(await store.journal(name, 'a', 2, 2), journal.slice(2, 4), `a page with ${claim}`)
    }
  }),
  optionalJobCase('forgets only the keys of the entries that it clears', async (fixture) => {
    const { store, name, addLeased, write } = fixture
    await addLeased({ id: 'a' }, true)
    await write({ id: 'a', entries: keyed('carried', 'cleared', 'later') })
    const entries = keyed('carried', 'new')
    await write({ ...leased, seen: 2, clears: true, keepsLater: true, entries })
    const outcomes: string[] = []
    for (const key of ['carried', 'new', 'later', 'cleared'])
      outcomes.push((await write({ id: 'a', entries: keyed(key) })).outcome)
    checkEqual(outcomes, ['repeated', 'repeated', 'repeated', 'applied'], 'the repeats')
    checkEqual(
      await store.journal(name, 'a', 0, 9),
      keyed('carried', 'new', 'later', 'cleared'),
      'the journal',
    )
  }),
  optionalJobCase('clears a part of a journal only if the write applies', async (fixture) => {
    const { store, name, addLeased, write } = fixture
    await addLeased({ id: 'a' }, true)
    await write({ id: 'a', entries: keyed('one', 'two') })
    const clear = { ...leased, seen: 1, clears: true, keepsLater: true, entries: keyed('new') }
    const outcomes: string[] = []
    for (const change of [{ seen: 3 }, { keepsLater: false }, { clears: false }, { lease: 'M' }])
      outcomes.push((await write({ ...clear, ...change })).outcome)
    checkEqual(outcomes, ['behind', 'behind', 'behind', 'refused'], 'the outcomes')
    checkEqual(await store.journal(name, 'a', 0, 9), keyed('one', 'two'), 'the old journal')
    await write({ ...clear, seen: 2 })
    checkEqual(await store.journal(name, 'a', 0, 9), keyed('new'), 'without later entries')
  }),
  optionalJobCase(
    'clears a part of a journal once, in order with other writes',
    async (fixture) => {
      const { store, name, addLeased, take, write } = fixture
      await addLeased({ id: 'a', entry: { value: 'old' } }, true)
      const signal = (key: string): JobWrite => ({
        id: 'a',
        entries: keyed(key),
        move: { to: 'wake' },
      })
      const restart: JobWrite = {
        ...leased,
        receipt: 'L.1',
        seen: 1,
        clears: true,
        keepsLater: true,
        entries: keyed('input', 'state'),
        move: { to: 'release', inMs: 0 },
      }
      const writes = [signal('before'), restart, signal('after')]
      const { written } = await store.exchange(name, { writes })
      checkEqual(
        [...written, await write(restart)].map((one) => [
          one.outcome,
          'entries' in one && one.entries,
        ]),
        [
          ['applied', 2],
          ['applied', 3],
          ['applied', 4],
          ['repeated', 4],
        ],
        'the results',
      )
      checkEqual(
        [await store.journal(name, 'a', 0, 9), idsOf(await take(1))],
        [keyed('input', 'state', 'before', 'after'), ['a']],
        'the journal, and what can be taken',
      )
    },
  ),
]

export const outputCases: readonly ConformanceCase<JobStore>[] = [
  optionalJobCase('keeps any text in the output, apart from the journal', async (fixture) => {
    const { store, name, addLeased, get, write, output } = fixture
    const id = oddText
    await addLeased({ id })
    checkEqual([await output(id), await output('absent')], [[], []], 'no output')
    const values = [oddText, '', 'same', 'same', 'null', '7', oddText.repeat(5_000)]
    const entries = [{ value: 'entry' }]
    await write({ id, lease: 'L', output: values.slice(0, 3) })
    await write({ id, lease: 'L', output: [] })
    checkEqual(
      await write({ id, lease: 'L', seen: 0, entries, output: values.slice(3) }),
      { outcome: 'applied', state: 'running', status: 'running', entries: 1 },
      'the result',
    )
    check(JSON.stringify(await output(id)) === JSON.stringify(values), 'the output is unchanged')
    checkEqual(
      [await store.journal(name, id, 0, 9), (await get(id))?.entries],
      [entries, 1],
      'the journal',
    )
  }),
  optionalJobCase('reads a long output in pages', async ({ addLeased, write, output }) => {
    await addLeased({ id: 'a' })
    await write({ ...leased, output: numbers(0, 1) })
    await write({ ...leased, output: numbers(1, 5_000) })
    await write({ ...leased, output: numbers(5_001, 9) })
    for (const [after, limit, length] of [
      [0, 1, 1],
      [0, 1_000, 1_000],
      [8, 3, 3],
      [3_990, 1_000, 1_000],
      [4_500, 1_000, 510],
      [5_009, 5, 1],
      [5_010, 5, 0],
      [1_000_000, 5, 0],
    ] as const)
      checkEqual(await output('a', after, limit), numbers(after, length), `${limit} after ${after}`)
  }),
  optionalJobCase('appends output only if the write applies, and once', async (fixture) => {
    const { addLeased, write, output } = fixture
    await addLeased({ id: 'a', entry: { value: '', key: 'k' } })
    const first = { ...leased, receipt: 'L.1', output: ['one', 'two'] }
    const last = { ...leased, receipt: 'L.2', output: ['three'], move: endMove() }
    const lost = { ...leased, output: ['lost'] }
    const writes: readonly (readonly [JobWrite, string])[] = [
      [first, 'applied'],
      [first, 'repeated'],
      [{ ...lost, entries: keyed('k') }, 'repeated'],
      [{ ...lost, lease: 'M' }, 'refused'],
      [{ ...lost, from: ['parked'] }, 'refused'],
      [{ ...lost, seen: 0 }, 'behind'],
      [{ ...lost, id: 'b' }, 'absent'],
      [last, 'applied'],
      [last, 'repeated'],
      [lost, 'refused'],
    ]
    for (const [index, [one, outcome]] of writes.entries())
      checkEqual((await write(one)).outcome, outcome, `write ${index}`)
    await addLeased({ id: 'b' })
    checkEqual([await output('a'), await output('b')], [['one', 'two', 'three'], []], 'the output')
  }),
  optionalJobCase('keeps the output of jobs and names apart, in order', async (fixture) => {
    const { store, name, unique, add, take, output } = fixture
    const other = unique('jobs')
    await store.declare(other, 'job')
    const plain = { input: '', meta: '{}', group: '', priority: 0, delayMs: 0, hasParent: false }
    await store.add(other, [{ ...plain, id: 'a' }])
    await add('a', 'a1', 'A')
    await take(3)
    const writes = ['a', 'a1', 'a', 'A', 'a'].map((id, index) => ({
      id,
      lease: 'L',
      output: numbers(2 * index, 2),
    }))
    await store.exchange(name, { writes })
    checkEqual(
      [await output('a'), await output('a1'), await output('A')].map(String),
      ['0,1,4,5,8,9', '2,3', '6,7'],
      'the jobs',
    )
    checkEqual(await store.output?.(other, 'a', 0, 9), [], 'the other name')
  }),
  optionalJobCase('keeps the output through clearing, leases and a retry', async (fixture) => {
    const { addLeased, take, write, output } = fixture
    await addLeased({ id: 'a' }, true)
    await write({ ...leased, output: ['0'], entries: keyed('one', 'two') })
    await write({ ...leased, output: ['1'], seen: 1, clears: true, keepsLater: true })
    await write({ ...leased, output: ['2'], clears: true, move: { to: 'release', inMs: neverMs } })
    await write({ id: 'a', move: { to: 'wake' } })
    await take(1, { lease: 'M' })
    await write({ id: 'a', lease: 'M', output: ['3'], move: endMove() })
    checkEqual(await output('a'), numbers(0, 4), 'after the end')
    await write({ id: 'a', clears: true, move: { to: 'retry' } })
    await take(1, { lease: 'N' })
    await write({ id: 'a', lease: 'N', output: ['4'] })
    checkEqual(await output('a'), numbers(0, 5), 'after a retry')
  }),
  optionalJobCase('deletes the output with its job', async (fixture) => {
    const { addLeased, maintain, write, output, passMs } = fixture
    for (const id of ['deleted', 'swept', 'replaced']) {
      await addLeased({ id })
      const move = endMove(id === 'deleted' ? 60_000 : 20)
      await write({ id, lease: 'L', output: ['old', 'older'], move })
      if (id === 'deleted') await write({ id, move: { to: 'delete' } })
      else await passMs(60)
      if (id === 'swept') await maintain()
      checkEqual(await output(id), [], `the job that is ${id}`)
      await addLeased({ id })
      checkEqual(await output(id), [], `the successor of the job that was ${id}`)
      await write({ id, lease: 'L', output: ['new'] })
      checkEqual(await output(id), ['new'], `the new output of the job that was ${id}`)
    }
  }),
  optionalJobCase('gives the hint changed for output, or asks to poll', async (fixture) => {
    const { name, another, addLeased, write, passMs } = fixture
    await addLeased({ id: 'a' })
    const other = await another()
    await other.declare(name, 'job')
    let hints = 0
    const stop = other.watch(name, 'changed', () => {
      hints += 1
    })
    await passMs(300)
    hints = 0
    // Two, because a subscription that starts late gives one.
    for (let round = 0; round < 100 && hints < 2 && other.pollMs > 1_000; round += 1) {
      await write({ ...leased, output: ['value'] })
      await passMs(100)
    }
    stop()
    check(hints >= 2 || other.pollMs <= 1_000, `got ${hints} hints`)
  }),
  {
    ...optionalJobCase('lets key rotation replace the output', async (fixture) => {
      const { store, name, addLeased, write, output } = fixture
      await addLeased({ id: 'a' })
      const values = numbers(0, 120).map((text) => `old ${text}`)
      await write({ ...leased, output: values })
      const found: StoredValue[] = []
      for await (const value of store.storedValues?.(undefined) ?? [])
        if (value.place[1] === name && value.stored?.startsWith('old ')) found.push(value)
      checkEqual(
        found.map(({ place }) => place),
        values.map(() => ['job', name, 'a', 'entry']),
        'the places',
      )
      for (const { stored, replace } of found) await replace?.(`new ${stored}`)
      await found[0]?.replace?.('stale')
      const replaced = values.map((text) => `new ${text}`)
      checkEqual(await output('a'), replaced, 'the output')
    }),
    skip: (store) =>
      store.output && store.storedValues ? undefined : 'the store does not list values of output',
  },
]
