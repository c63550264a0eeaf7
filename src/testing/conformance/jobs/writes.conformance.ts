/**
 * Conformance of a `JobStore`: adding and changing jobs.
 */
import type { JobStore } from '../../../core/ports/jobs/job-store.ts'
import { neverMs } from '../../../core/ports/jobs/stored-job.ts'
import { check, checkEqual } from '../assertions.ts'
import type { ConformanceCase } from '../conformance.ts'
import { endMove, idsOf, jobCase, oddText as odd } from './job-fixture.ts'

export const addCases: readonly ConformanceCase<JobStore>[] = [
  jobCase(
    'keeps any text in ids, groups, inputs, entries and results',
    async ({ store, name, add, get, take, write }) => {
      const input = odd.repeat(500)
      const meta = `{ "odd":\n${JSON.stringify(odd)} }`
      await add(
        { id: odd, group: odd, input, meta, priority: 7, entry: { value: odd, key: odd } },
        odd.trim(),
        odd.toUpperCase(),
      )
      const job = (await take(3)).find(({ id }) => id === odd)
      checkEqual(
        [job?.group, job?.input === input, job?.meta, job?.priority, job?.entries],
        [odd, true, meta, 7, 1],
        'the job',
      )
      await write({
        id: odd,
        lease: 'L',
        progress: odd,
        entries: [{ value: '' }],
        move: { to: 'end', inMs: 9_000, status: 'failed', result: odd },
      })
      const after = await get(odd)
      checkEqual(
        [after?.progress, after?.result, after?.status, after?.lease],
        [odd, odd, 'failed', undefined],
        'its end',
      )
      checkEqual(
        await store.journal(name, odd, 0, 9),
        [{ value: odd, key: odd }, { value: '' }],
        'its journal',
      )
    },
  ),
  jobCase(
    'appends to the journal of an ended job only with evenIfEnded',
    async ({ store, name, add, get, take, write }) => {
      await add('a')
      await take(1)
      await write({ id: 'a', lease: 'L', move: endMove(60_000) })
      const before = await get('a')
      const late = { id: 'a', seen: 0, entries: [{ value: 'late', key: 'k' }] }
      checkEqual((await write(late)).outcome, 'refused', 'a plain write')
      checkEqual((await write({ ...late, evenIfEnded: true })).outcome, 'applied', 'the write')
      checkEqual(await get('a'), { ...before, entries: 1 }, 'the job')
      checkEqual(await store.journal(name, 'a', 0, 9), late.entries, 'its journal')
    },
  ),
  jobCase(
    'keeps the first job of an id until its retention is over',
    async ({ store, name, add, get, take, write, passMs }) => {
      await add({ id: 'a', entry: { value: 'first' } })
      const again = { id: 'a', input: 'other', entry: { value: 'second' } }
      checkEqual(
        await add(again, 'b'),
        [{ outcome: 'exists', input: 'of a', meta: '{}' }, { outcome: 'added' }],
        'a repeat',
      )
      await take(1)
      await write({ id: 'a', lease: 'L', move: endMove(50) })
      await passMs(100)
      checkEqual(
        [await get('a'), await write({ id: 'a', move: { to: 'retry' } })],
        [undefined, { outcome: 'absent' }],
        'an expired job',
      )
      checkEqual(await add(again), [{ outcome: 'added' }], 'the id is free')
      checkEqual(await store.journal(name, 'a', 0, 9), [{ value: 'second' }], 'the new journal')
      checkEqual(
        (await store.counts(name)).statuses.completed ?? 0,
        0,
        'the old job is not counted',
      )
    },
  ),
  jobCase('adds each id once when clients race', async ({ store, name, another }) => {
    const other = await another()
    await other.declare(name, 'job')
    const jobs = Array.from({ length: 50 }, (_, id) => ({
      id: `${id}`,
      input: 'x',
      meta: '{}',
      group: '',
      priority: 0,
      delayMs: 0,
      hasParent: false,
    }))
    const all = await Promise.all([store.add(name, jobs), other.add(name, jobs.toReversed())])
    checkEqual(all.flat().filter(({ outcome }) => outcome === 'added').length, 50, 'added')
  }),
  jobCase(
    'replaces the input of a debounced job while it is in its first delay',
    async ({ add, get, take, write, passMs }) => {
      const debounced = (id: string, key = 'k', delayMs = 5_000) => ({
        id,
        meta: JSON.stringify({ id }),
        delayMs,
        debounce: { key, delayMaxMs: 8_000 },
      })
      await add(debounced('a'), debounced('soon', 'other', 30))
      checkEqual(
        await add(debounced('b', 'k', 60_000)),
        [{ outcome: 'debounced', id: 'a' }],
        'a repeat',
      )
      const job = await get('a')
      checkEqual(
        [job?.input, job?.meta, Number(job?.dueAtMs) - Number(job?.createdAtMs), await get('b')],
        ['of b', '{"id":"b"}', 8_000, undefined],
        'the job',
      )
      await passMs(80)
      checkEqual(await add(debounced('c', 'other')), [{ outcome: 'added' }], 'after the delay')
      checkEqual(idsOf(await take(5)), ['soon'], 'the due one')
      checkEqual(
        await add(debounced('d', 'other')),
        [{ outcome: 'debounced', id: 'c' }],
        'the next one has the key',
      )
      await write({ id: 'a', move: endMove() })
      checkEqual(await add(debounced('e')), [{ outcome: 'added' }], 'after the end')
    },
  ),
  jobCase('remembers the kind of a name', async ({ store, name }) => {
    checkEqual(await store.declare(name, 'workflow'), 'job', 'the first kind')
    await store.pause(name, true)
    checkEqual(
      (await store.names()).filter((one) => one.name === name),
      [{ name, kind: 'job', isPaused: true }],
      'the names',
    )
  }),
]

export const writeCases: readonly ConformanceCase<JobStore>[] = [
  jobCase('answers each write of a batch in its place', async ({ store, name, add, take }) => {
    await add('d', 'c', 'b', 'a')
    await take(4)
    const entries = [{ value: 'x' }, { value: 'y' }]
    const writes = [
      { id: 'd', lease: 'L', entries, move: endMove() },
      { id: 'c', lease: 'M', entries },
      { id: 'e', lease: 'L', entries },
      { id: 'b', lease: 'L', entries, seen: 1 },
      { id: 'a', lease: 'L', entries, seen: 0 },
    ]
    const { written } = await store.exchange(name, { writes })
    checkEqual(
      written.map((one) =>
        one.outcome === 'absent' ? '' : `${one.outcome} ${one.status} ${one.entries}`,
      ),
      ['applied completed 2', 'refused running 0', '', 'behind running 0', 'applied running 2'],
      'the answers',
    )
    checkEqual(
      [await store.journal(name, 'd', 0, 9), await store.journal(name, 'c', 0, 9)],
      [entries, []],
      'the journals',
    )
  }),
  jobCase(
    'refuses the writes of a lease that was given away',
    async ({ add, get, take, write, passMs }) => {
      await add('a')
      await take(1, { ttlMs: 30 })
      await passMs(80)
      checkEqual(
        (await write({ id: 'a', lease: 'L', progress: 'late' })).outcome,
        'applied',
        'before it is tended',
      )
      checkEqual((await take(1, { lease: 'M' }))[0]?.attempt, 2, 'the next attempt')
      const refused = { outcome: 'refused', state: 'running', status: 'running', entries: 0 }
      checkEqual(
        await write({ id: 'a', lease: 'L', entries: [{ value: 'x' }], move: endMove() }),
        refused,
        'the old lease',
      )
      checkEqual([(await get('a'))?.lease, (await get('a'))?.progress], ['M', 'late'], 'the job')
    },
  ),
  jobCase('keeps a lease that is renewed', async ({ add, take, write, passMs }) => {
    await add('a')
    await take(1, { ttlMs: 30 })
    await write({ id: 'a', lease: 'L', move: { to: 'renew', inMs: 60_000 } })
    await passMs(80)
    checkEqual(await take(1, { lease: 'M' }), [], 'nothing to take')
  }),
  jobCase(
    'renews a lease with a write of its holder',
    async ({ add, take, write, get, passMs }) => {
      const move = { to: 'renew', inMs: 60_000 } as const
      const start = { lease: 'L', receipt: 'L.1', attempt: 7, entries: [{ value: 'x' }], move }
      // A store may have other paths for a large job, and for a write with further fields.
      const writes = [{ id: 'small' }, { id: 'large' }, { id: 'further', progress: 'half' }]
      for (const { id } of writes) await add({ id, input: 'x'.repeat(id === 'large' ? 5_000 : 1) })
      await take(3, { ttlMs: 30 })
      await passMs(80)
      for (const fields of writes) await write({ ...start, ...fields })
      checkEqual(await take(3, { lease: 'M' }), [], 'nothing to take')
      for (const fields of writes) {
        const { id } = fields
        checkEqual((await write({ ...start, ...fields })).outcome, 'repeated', `${id} again`)
        const job = await get(id)
        checkEqual([job?.lease, job?.attempt, job?.entries], ['L', 7, 1], id)
      }
    },
  ),
  jobCase('applies a write with a receipt once', async ({ addLeased, write }) => {
    await addLeased({ id: 'a' })
    const step = { id: 'a', lease: 'L', receipt: 'L.1', entries: [{ value: 'x' }, { value: 'y' }] }
    await write(step)
    await write({ id: 'a', entries: [{ value: 'z', key: 'z' }] })
    checkEqual(
      await write(step),
      { outcome: 'repeated', state: 'running', status: 'running', entries: 3 },
      'a step',
    )
    const end = { id: 'a', lease: 'L', receipt: 'L.2', move: endMove() }
    checkEqual(
      [(await write(end)).outcome, (await write(end)).outcome],
      ['applied', 'repeated'],
      'an end',
    )
  }),
  jobCase('lets a cancellation win over a later result', async ({ addLeased, get, write }) => {
    await addLeased({ id: 'a' })
    const move = { to: 'end', inMs: 9_000, status: 'cancelled', result: '' } as const
    checkEqual(
      (await write({ id: 'a', from: ['delayed', 'waiting'], move })).outcome,
      'refused',
      'another status',
    )
    await write({ id: 'a', from: ['waiting', 'running'], move })
    const refused = { outcome: 'refused', state: 'ended', status: 'cancelled', entries: 0 }
    checkEqual(await write({ id: 'a', lease: 'L', move: endMove() }), refused, 'the result')
    checkEqual(
      [await write({ id: 'a', entries: [{ value: 'x' }] }), (await get('a'))?.result],
      [refused, ''],
      'an entry',
    )
  }),
  jobCase(
    'appends a keyed entry once, and wakes only a pinned job',
    async ({ store, name, add, addLeased, take, write }) => {
      await addLeased({ id: 'a' }, true)
      await write({ id: 'a', lease: 'L', attempt: 0, move: { to: 'release', inMs: neverMs } })
      await add({ id: 'b', delayMs: 60_000 })
      const signal = (id: string) =>
        ({ id, entries: [{ value: id, key: 'k' }], move: { to: 'wake' } }) as const
      const { written } = await store.exchange(name, {
        writes: [signal('a'), signal('a'), signal('b'), signal('c')],
      })
      const woken = { state: 'waiting', status: 'running', entries: 1 }
      const others = [
        { outcome: 'applied', state: 'delayed', status: 'delayed', entries: 1 },
        { outcome: 'absent' },
      ]
      checkEqual(
        written,
        [{ outcome: 'applied', ...woken }, { outcome: 'repeated', ...woken }, ...others],
        'the writes',
      )
      checkEqual(
        (await take(5)).map(({ id, attempt }) => [id, attempt]),
        [['a', 1]],
        'what was woken',
      )
      await write({ id: 'a', lease: 'L', move: endMove() })
      checkEqual((await write(signal('a'))).outcome, 'repeated', 'after the end')
    },
  ),
  jobCase('promotes only a delayed job', async ({ add, take, write }) => {
    await add({ id: 'a', delayMs: 60_000 })
    const promote = { id: 'a', from: ['delayed'], move: { to: 'promote' } } as const
    const waiting = { state: 'waiting', status: 'waiting', entries: 0 }
    checkEqual(await write(promote), { outcome: 'applied', ...waiting }, 'the first time')
    checkEqual(await write(promote), { outcome: 'refused', ...waiting }, 'the second time')
    checkEqual(
      (await take(5)).map(({ id }) => id),
      ['a'],
      'what was taken',
    )
  }),
  jobCase(
    'does not suspend a job whose journal has grown',
    async ({ store, name, addLeased, get, write }) => {
      await addLeased({ id: 'a' }, true)
      await write({ id: 'a', entries: [{ value: 'signal', key: 'k' }], move: { to: 'wake' } })
      const suspend = {
        id: 'a',
        lease: 'L',
        status: 'parked',
        move: { to: 'release', inMs: neverMs },
      } as const
      checkEqual(
        await write({ ...suspend, seen: 0 }),
        { outcome: 'behind', state: 'running', status: 'running', entries: 1 },
        'behind',
      )
      const entries = [{ value: 'carried', key: 'k' }, { value: 'input' }]
      checkEqual(
        await write({ ...suspend, seen: 1, clears: true, entries }),
        { outcome: 'applied', state: 'delayed', status: 'parked', entries: 2 },
        'level',
      )
      checkEqual(
        [await store.journal(name, 'a', 0, 1), await store.journal(name, 'a', 1, 9)],
        [[entries[0]], [entries[1]]],
        'the journal',
      )
      checkEqual((await get('a'))?.dueAtMs, neverMs, 'never due')
      checkEqual(
        (await write({ id: 'a', entries: [{ value: 'x', key: 'k' }] })).outcome,
        'repeated',
        'the carried key',
      )
    },
  ),
  jobCase(
    'keeps a child until its parent was told',
    async ({ addLeased, get, maintain, write, passMs }) => {
      await addLeased({ id: 'a', hasParent: true })
      checkEqual(
        await write({ id: 'a', lease: 'L', move: endMove(0) }),
        { outcome: 'applied', state: 'reporting', status: 'completed', entries: 0 },
        'its end',
      )
      const { unreported, nextInMs = 0 } = await maintain()
      check(
        unreported.length === 0 && nextInMs > 1_000 && nextInMs <= 10_000,
        'its own worker has time to report',
      )
      checkEqual(
        (await write({ id: 'a', move: { to: 'delete' } })).outcome,
        'refused',
        'deleting it',
      )
      await passMs(nextInMs + 50)
      checkEqual(
        (await maintain()).unreported.map(({ id, result }) => [id, result]),
        [['a', 'done']],
        'unreported',
      )
      checkEqual((await maintain()).unreported, [], 'not at once again')
      await write({ id: 'a', move: { to: 'reported' } })
      checkEqual(await get('a'), undefined, 'retained for no time')
    },
  ),
  jobCase(
    'retries and deletes only jobs that have ended',
    async ({ store, name, add, addLeased, get, take, write }) => {
      await addLeased({ id: 'a' }, true)
      checkEqual(
        (await write({ id: 'a', move: { to: 'retry' } })).outcome,
        'refused',
        'a running job',
      )
      await write({
        id: 'a',
        lease: 'L',
        progress: 'half',
        entries: [{ value: 'x', key: 'k' }],
        move: endMove(),
      })
      await write({ id: 'a', attempt: 0, move: { to: 'retry' } })
      const job = await get('a')
      checkEqual(
        [job?.status, job?.result, job?.progress, job?.entries],
        ['waiting', undefined, undefined, 1],
        'retried',
      )
      await take(1)
      checkEqual(
        await write({ id: 'a', lease: 'L', move: { to: 'release', inMs: 0 } }),
        { outcome: 'applied', state: 'waiting', status: 'waiting', entries: 1 },
        'not pinned',
      )
      await write({ id: 'a', move: endMove() })
      checkEqual(
        [(await write({ id: 'a', move: { to: 'delete' } })).outcome, await get('a')],
        ['applied', undefined],
        'deleted',
      )
      await add('a')
      checkEqual(
        [
          await store.journal(name, 'a', 0, 9),
          (await write({ id: 'a', entries: [{ value: 'y', key: 'k' }] })).outcome,
        ],
        [[], 'applied'],
        'a new journal',
      )
    },
  ),
]
