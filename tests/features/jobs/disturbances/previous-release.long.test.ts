/**
 * A rolling deploy and its rollback: the previous release and this checkout work on each other's jobs, schedules and runs.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { builtRelease, newStore, previousRelease, project } from '../../../golden/stores.mjs'
import { ofType } from './history.ts'
import { deployment, type TestProcess } from './processes.ts'

type Release = 'older' | 'this checkout'
type Side = 'one' | 'other'

const engineSuite = engineSuiteWith(describe, { controlled: true })
let previousBuild = ''
beforeAll(() => {
  previousBuild = builtRelease(previousRelease)
}, 900_000)

const large = { text: 'é'.repeat(300_000), at: new Date(5), ids: new Map([[1n, new Set(['a'])]]) }

function client(process: TestProcess) {
  const target =
    (name: string) =>
    (method: string, ...args: unknown[]) =>
      process.call<Record<string, unknown>>('invoke', name, method, ...args)
  return {
    ...process,
    task: target('task'),
    limited: target('limited'),
    order: target('order'),
    invoice: target('invoice'),
    schedules: target('schedules'),
    list: (name: string, options = {}) =>
      process.call<Record<string, unknown>[]>('list', name, options),
  }
}
type Client = ReturnType<typeof client>

/** The processes of one test, in a namespace of their own. */
function pair(
  address: { engine: string; url: string; namespace: string },
  sides: Record<Side, Release>,
) {
  const deployed = deployment(new URL('mixed-versions.live-child.mjs', import.meta.url))
  onTestFinished(async () => {
    const failed = ofType(deployed.history.read(), 'exited').filter(({ how }) => how === 'failed')
    await deployed[Symbol.asyncDispose]()
    expect(failed).toEqual([])
  })
  const events = (type: 'started' | 'finished') =>
    ofType(deployed.history.read(), type).map(
      (event) => `${event.step ?? event.id} ${'how' in event ? event.how : 'in'} ${event.process}`,
    )
  return {
    ...deployed,
    sides,
    start: async (name: Side, ...works: string[]) =>
      client(
        await deployed.start({
          ...address,
          name,
          works,
          build: sides[name] === 'older' ? previousBuild : project,
        }),
      ),
    starts: () => events('started'),
    ends: () => events('finished'),
    /** This checkout may show more fields, but reads the same values. */
    async expectSameReads(one: Client, other: Client, read: (from: Client) => Promise<object>) {
      const [old, present] = sides.one === 'older' ? [one, other] : [other, one]
      expect(await read(present)).toMatchObject(await read(old))
    },
  }
}
type Pair = ReturnType<typeof pair>

const completed = (result: object) => ({ status: 'completed', result })

const cases: Record<string, (pair: Pair) => Promise<void>> = {
  async 'one begins, pauses and reads jobs that the other runs'({
    start,
    starts,
    expectSameReads,
  }) {
    const [one, other] = [await start('one'), await start('other', 'task')]
    await one.task('pause')
    await one.task('beginAll', [
      { id: 'large', input: { value: large }, group: 'tenant-7', priority: 3 },
      { id: 'flaky', input: { failures: 2 }, delayMs: 300 },
    ])
    expect(await other.task('begin', { value: large }, { id: 'large' })).toMatchObject({
      id: 'large',
    })
    await expect(other.task('begin', {}, { id: 'large' })).rejects.toThrow(/another input/)
    await sleep(1_000)
    expect(starts()).toEqual([])
    await one.task('resume')

    expect(await one.task('wait', 'large')).toEqual(
      completed({ by: 'other', attempt: 1, value: large }),
    )
    expect(await one.task('wait', 'flaky')).toEqual(completed({ by: 'other', attempt: 3 }))
    const error = { message: 'a planned failure' }
    expect(await one.task('find', 'flaky')).toMatchObject({
      progress: { by: 'other' },
      attempts: [
        { attempt: 1, error },
        { attempt: 2, error },
      ],
      logs: [{ line: 'attempt 3' }],
    })
    for (const id of ['large', 'flaky'])
      await expectSameReads(one, other, (from) => from.task('find', id))
    await expectSameReads(one, other, (from) => from.list('task'))
    await expectSameReads(one, other, (from) => from.task('stats'))

    expect(await one.task('discard', 'large')).toBe(true)
    await other.task('begin', { value: 'again' }, { id: 'large' })
    expect(await one.task('wait', 'large')).toMatchObject(completed({ value: 'again' }))
  },

  async 'the older worker keeps the tags of a job that it runs, and frees them with its id'({
    sides,
    start,
  }) {
    const [old, present] =
      sides.one === 'older' ? (['one', 'other'] as const) : (['other', 'one'] as const)
    const [worker, web] = [await start(old, 'task'), await start(present)]
    const tags = { customer: 'c7' }
    await web.task('begin', { failures: 1 }, { id: 'a', tags })
    expect(await web.task('wait', 'a')).toMatchObject(completed({ by: old, attempt: 2 }))
    expect(await web.list('task', { tags })).toMatchObject([{ id: 'a', status: 'completed', tags }])
    expect(await worker.task('discard', 'a')).toBe(true)
    await worker.task('begin', {}, { id: 'a' })
    await worker.task('wait', 'a')
    expect(await web.list('task', { tags })).toEqual([])
  },

  async 'one replaces the debounced input of the other'({ start }) {
    const [one, other] = [await start('one'), await start('other', 'task')]
    for (const [key, values] of Object.entries({
      grows: ['small', large, large.text],
      shrinks: [large, 'small', 'last'],
    })) {
      const begin = (from: Client, value: unknown, delayMs: number) =>
        from.task('begin', { value }, { debounce: { key, delayMs } })
      const { id } = await begin(other, values[0], 3_600_000)
      expect(await begin(one, values[1], 3_600_000)).toMatchObject({ id })
      expect((await other.task('find', id)).input).toEqual({ value: values[1] })
      expect(await begin(other, values[2], 1)).toMatchObject({ id })
      expect(await one.task('wait', id)).toEqual(
        completed({ by: 'other', attempt: 1, value: values[2] }),
      )
    }
  },

  async 'the other runs what one postponed, refused or gave back'({ start, ends, open }) {
    const [one, web] = [await start('one', 'task'), await start('other')]
    await web.task('begin', { refusedIn: 'one' }, { id: 'refused' })
    expect(await web.task('wait', 'refused')).toMatchObject({
      status: 'failed',
      error: { outcome: 'not-applied' },
    })
    await web.task('begin', { postponedIn: 'one', value: large }, { id: 'later' })
    await web.task('begin', { gate: 'deployed' }, { id: 'slow' })
    await expect.poll(() => web.task('find', 'slow')).toMatchObject({ progress: { by: 'one' } })
    await expect
      .poll(() => ends().filter((end) => end === 'later returned one').length)
      .toBeGreaterThan(4)
    expect(await one.signal('SIGTERM')).toBe('stopped')

    open('deployed')
    await start('other', 'task')
    expect(await web.task('retry', 'refused')).toBe(true)
    for (const id of ['refused', 'later', 'slow']) {
      expect(await web.task('wait', id)).toMatchObject(completed({ by: 'other', attempt: 1 }))
    }
  },

  async 'both share the permits'({ start, starts, open, history }) {
    const [one, other] = [await start('one', 'limited'), await start('other', 'limited')]
    const ids = Array.from({ length: 40 }, (_, at) => `job-${at}`)
    await one.limited(
      'beginAll',
      ids.map((id) => ({ id, input: { gate: 'counted' } })),
    )
    // A worker runs two at most, so both hold permits now.
    await expect.poll(starts).toHaveLength(3)
    await sleep(1_500)
    open('counted')
    for (const id of ids)
      expect(await other.limited('wait', id)).toMatchObject({ status: 'completed' })

    let running = 0
    const counts = history.read().map(({ type }) => (type === 'started' ? ++running : --running))
    expect([Math.max(...counts), starts().length]).toEqual([3, ids.length])
  },

  async 'the other takes over the jobs of one that is killed'({
    start,
    starts,
    open,
    expectSameReads,
  }) {
    const value = large
    const one = await start('one', 'task')
    await one.task(
      'beginAll',
      ['a', 'b'].map((id) => ({ id, input: { gate: 'killed', value } })),
    )
    await expect.poll(starts).toHaveLength(2)
    const other = await start('other', 'task')
    await sleep(6_000) // longer than a lease
    expect(starts()).toHaveLength(2)
    await one.signal('SIGKILL')
    open('killed')

    const reader = await start('one')
    for (const id of ['a', 'b']) {
      expect(await reader.task('wait', id)).toEqual(completed({ by: 'other', attempt: 2, value }))
      expect(await reader.task('find', id)).toMatchObject({ attempts: [{ attempt: 1 }] })
      await expectSameReads(reader, other, (from) => from.task('find', id))
    }
  },

  async 'crashes on both sides use up the attempts of a poison job'({ start, starts, history }) {
    const web = await start('one')
    await web.task('begin', { isPoison: true }, { id: 'poison' })
    const sides = ['one', 'other', 'one', 'other'] as const
    for (const [crashes, side] of sides.entries()) {
      await start(side, 'task').catch((error) => expect(error.message).toMatch(/killed/))
      await expect.poll(() => ofType(history.read(), 'exited')).toHaveLength(crashes + 1)
    }
    await start('one', 'task')
    expect(await web.task('wait', 'poison')).toMatchObject({ status: 'failed' })
    expect(starts()).toEqual(sides.map((side) => `poison in ${side}`))
  },

  async 'a schedule begins one job for each due time, through a kill and a stop'({
    start,
    expectSameReads,
  }) {
    const startRunner = (side: Side) => start(side, 'task', 'schedules')
    const [one, other] = [await startRunner('one'), await startRunner('other')]
    const web = await start('one')
    const dueTimes = async (value: string) =>
      (await web.list('task', { status: 'completed' }))
        .filter(({ input }) => (input as { value: string }).value.startsWith(value))
        .map(({ id }) => Date.parse(String(id).split('@')[1] ?? ''))
        .sort((a, b) => a - b)
    async function runsOn(value: string) {
      const untilMs = Date.now() + 2_000
      await expect
        .poll(async () => (await dueTimes(value)).at(-1) ?? 0, { timeout: 90_000, interval: 300 })
        .toBeGreaterThan(untilMs)
    }
    const entry = (value: string) => ({ cron: '* * * * * *', timeZone: 'UTC', input: { value } })
    await one.schedules('set', 'site', entry('first'))
    await runsOn('first')
    await one.signal('SIGKILL')
    await other.schedules('set', 'site', entry('second'))
    await runsOn('second')
    const restarted = await startRunner('one')
    await other.schedules('set', 'yearly', { ...entry('never'), cron: '0 0 29 2 *' })
    await expectSameReads(restarted, other, (from) => from.schedules('find', 'yearly'))
    expect(await other.signal('SIGTERM')).toBe('stopped')
    await runsOn('second')
    expect(await restarted.schedules('delete', 'site')).toBe(true)

    const times = await dueTimes('')
    expect(times).toEqual(times.map((_, at) => (times[0] ?? 0) + at * 1_000))
  },
}

const casesOfRuns: typeof cases = {
  async 'a run moves from one that is killed to the other, which ran its children'({
    start,
    starts,
    open,
    expectSameReads,
  }) {
    const [one, other] = [await start('one', 'order'), await start('other', 'task', 'invoice')]
    await other.order('begin', { gate: 'killed' }, { id: 'a' })
    await other.order('signal', 'a', 'paid', large, { id: 'payment' })
    await one.order('signal', 'a', 'paid', large, { id: 'payment' })
    await expect.poll(starts).toContain('confirm in one')
    await one.signal('SIGKILL')
    open('killed')

    await start('other', 'order')
    const reader = await start('one')
    expect(await reader.order('wait', 'a')).toEqual(
      completed({
        reserved: 'one',
        payment: large,
        shipped: 'other',
        billed: 'other',
        confirmed: 'other',
      }),
    )
    expect(starts().filter((line) => /^(reserve|render|confirm) /.test(line))).toEqual([
      'reserve in one',
      'render in other',
      'confirm in one',
      'confirm in other',
    ])
    expect(await reader.order('find', 'a')).toMatchObject({ signals: [] })
    await expectSameReads(reader, other, (from) => from.order('find', 'a'))
    await expectSameReads(reader, other, (from) => from.list('invoice'))
  },

  async 'one cancels a job, and a run with children, that the other works on'({
    start,
    starts,
    ends,
  }) {
    const [one, other] = [await start('one', 'invoice'), await start('other', 'task', 'order')]
    await one.task('begin', { gate: 'never' }, { id: 'job' })
    await one.order('signalOrBegin', 'a', 'paid', 1, { childGate: 'never' })
    await expect.poll(starts).toHaveLength(4)
    expect([await one.task('cancel', 'job'), await one.order('cancel', 'a')]).toEqual([true, true])

    expect(await one.order('wait', 'a')).toEqual({ status: 'cancelled' })
    await expect.poll(() => ends().filter((end) => end.includes(' aborted '))).toHaveLength(3)
    expect(starts().slice(4)).toEqual(['undo render in one', 'undo reserve in other'])
    expect(await other.task('stats')).toMatchObject({ cancelled: 2, running: 0 })
    expect(await other.invoice('stats')).toMatchObject({ cancelled: 1, running: 0 })
  },
}

function suite(engine: string): void {
  // `one` starts first, so it creates the tables of its store.
  describe.each<Record<Side, Release>>([
    { one: 'older', other: 'this checkout' },
    { one: 'this checkout', other: 'older' },
  ])('one is $one, and the other $other', (sides) => {
    let store: Awaited<ReturnType<typeof newStore>>
    beforeAll(async () => {
      store = await newStore(engine)
      return store.stop
    })
    for (const [at, [title, scenario]] of Object.entries({ ...cases, ...casesOfRuns }).entries()) {
      it(title, () => {
        const url = store.address.url ?? join(store.address.folder, 'shop.db')
        return scenario(pair({ engine, url, namespace: `case-${at}` }, sides))
      })
    }
  })
}

describe('on sqlite', () => suite('sqlite'))
for (const engine of ['postgres', 'mysql', 'mariadb', 'redis'] as const) {
  engineSuite(engine, `on ${engine}`, () => suite(engine))
}
