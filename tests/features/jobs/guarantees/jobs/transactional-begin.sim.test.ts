/** `beginIn` in the database of the jobs and through the outbox, when commits are late or calls fail. */
import { sqlite } from 'holdfast/drivers/sqlite'
import { job } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { userDatabase } from '../../../../scenarios/user-database.sim.ts'
import { dayMs, down, errorOf, range, spy } from '../helpers.ts'
import { between } from '../matchers.ts'
import { test } from '../virtual-time.ts'
import { cancelNew } from './helpers.ts'

const define = (own) => job(own, 'j')
const debounce = { key: 'k', delayMs: 5_000 }

describe('beginIn', () => {
  async function withDatabase({ deploy }, optionsOf = (driver) => ({ database: driver })) {
    const database = userDatabase()
    const { node, app: mail } = await deploy(define, optionsOf(sqlite(database)))
    const begin = (input, options?) => database.transact((tx) => mail.beginIn(tx, input, options))
    const rolledBack = (options?) => {
      database.exec('BEGIN')
      const { id } = mail.beginIn(database, 0, options)
      database.exec('ROLLBACK')
      return id
    }
    return { node, mail, database, begin, rolledBack }
  }

  test('through the outbox says whether the job is new, and runs it soon', async (fixture) => {
    const { mail, begin } = await withDatabase(fixture)
    const inputs = []
    mail.consume((input) => void inputs.push(input))
    const options = [{}, { id: 'a' }, { id: 'a' }, { unique: { key: 'k' } }, { debounce }]
    expect(options.map((one) => begin(1, one).isNew)).toEqual([true, ...Array(4).fill(undefined)])
    await fixture.pass(1_000)
    expect(inputs).toEqual([1, 1, 1])
    expect(() => begin(1, { xyz: 1 })).toThrow('beginIn() of job "j" has no option "xyz"')
  })

  test('makes wait expect the commit for a while, but not for ever', async (fixture) => {
    const { mail, rolledBack } = await withDatabase(fixture)
    const [id] = [rolledBack(), rolledBack()]
    const fromMs = fixture.nowMs()
    await fixture.pass(20_000)
    await expect(mail.wait(id)).rejects.toThrow('it was never begun')
    expect(fixture.nowMs() - fromMs).toEqual(between(30_000, 300_000))
  })

  const transaction = (dialect, sync) => ({ holdfastRunner: () => ({ dialect, sync }) })

  test('needs the database of the transaction, and an open store if that is synchronous', async ({
    node,
  }) => {
    const mail = define(node)
    expect(() => mail.beginIn(transaction('sqlite', true), 0)).toThrow(
      'beginIn() of job "j" cannot open its store within a synchronous transaction; await node.start() first',
    )
    await expect(mail.beginIn(transaction('mysql', false), 0)).rejects.toThrow(
      'beginIn() of job "j" got a mysql transaction, but the node has no such database',
    )
    await expect(mail.beginIn(transaction('sqlite', false), 0, { id: '' })).rejects.toThrow(
      'id of job "j"',
    )
  })

  test('in the database of the jobs writes at once, wakes the workers, and expects the commit', async ({
    node,
    pass,
    nowMs,
  }) => {
    const store = await node.port('jobs')
    const [written, woken] = [[], []]
    store.notify = (name) => void woken.push(name)
    store.addIn = function* (name, { id, input }, waitFor) {
      written.push([name, id, input])
      waitFor(pass(100))
      yield* []
      return id === 'b' ? { outcome: 'exists', input, meta: '{}' } : { outcome: 'added' }
    }
    const mail = define(node)
    const fromMs = nowMs()
    expect(await mail.beginIn(transaction('sqlite', false), 1, { id: 'a' })).toEqual({
      id: 'a',
      isNew: true,
    })
    expect(nowMs() - fromMs).toBeGreaterThanOrEqual(100)
    expect(mail.beginIn(transaction('sqlite', true), 2, { id: 'b' })).toEqual({
      id: 'b',
      isNew: false,
    })
    expect(written).toEqual([
      ['j', 'a', '1'],
      ['j', 'b', '2'],
    ])
    const ending = mail.wait('a')
    await pass(2_000)
    expect(new Set(woken)).toEqual(new Set(['j']))
    await cancelNew(mail, 'a')
    expect(await ending).toEqual({ status: 'cancelled' })
  })

  test('rejects an input that an asynchronous schema refuses', async ({ node }) => {
    const validate = async () => ({ issues: [{ message: 'no' }] })
    const mail = job(node, 'j', {
      schema: { '~standard': { version: 1, vendor: 'test', validate } },
    })
    for (const _ of ['opening', 'open']) {
      expect((await errorOf(mail.beginIn(transaction('sqlite', false), 0))).code).toBe(
        'schema-mismatch',
      )
      await mail.stats()
    }
  })

  test('counts a delay from the call, however late the relay is', async (fixture) => {
    const { node, mail, begin } = await withDatabase(fixture)
    const fromMs = fixture.nowMs()
    const ids = [{}, { unique: { key: 'k' } }].map(
      (more) => begin(0, { delayMs: dayMs, ...more }).id,
    )
    const store = await node.port('jobs')
    spy(store.batch, 'add', (send) => (fixture.nowMs() < fromMs + 3_000 ? down() : send()))
    await fixture.pass(30_000)
    for (const id of ids) expect((await mail.find(id)).dueAtMs).toBeCloseTo(fromMs + dayMs, -3)
  })

  test('lets wait outlast an unreadable outbox only for a job that it has begun', async (fixture) => {
    const { node, mail, rolledBack } = await withDatabase(fixture)
    rolledBack({ id: 'a' })
    spy(await node.port('database'), 'run', down)
    expect(await errorOf(mail.wait('b'))).toMatchObject({
      message: '"b" of "j" may be in the outbox "holdfast-jobs", which could not be read: down',
      details: { id: 'b' },
      cause: { message: 'down' },
    })
    const ending = mail.wait('a')
    await fixture.pass(2_000)
    await cancelNew(mail, 'a')
    expect(await ending).toEqual({ status: 'cancelled' })
  })

  test('makes a debounced begin with its key depend on the outbox for a minute', async (fixture) => {
    const { node, mail, rolledBack } = await withDatabase(fixture)
    for (const key of ['k', 'second']) rolledBack({ debounce: { ...debounce, key } })
    spy(await node.port('database'), 'run', down)
    await mail.begin(0, { debounce: { ...debounce, key: 'other' } })
    await fixture.pass(59_000)
    await expect(mail.begin(0, { debounce })).rejects.toThrow('may be in the outbox')
    await fixture.pass(2_000)
    expect((await mail.begin(0, { debounce })).isNew).toBe(true)
  })

  test('fails a call after 15 seconds in the outbox, which it polls with backoff', async (fixture) => {
    const { node, mail, begin } = await withDatabase(fixture)
    spy((await node.port('jobs')).batch, 'add', down)
    begin(0, { id: 'a' })
    const statements = spy(await node.port('database'), 'run')
    const fromMs = fixture.nowMs()
    expect(await errorOf(mail.find('a'))).toMatchObject({
      message: expect.stringMatching(
        /^"a" of "j" is still in the outbox "holdfast-jobs" after 15 s; start a process/,
      ),
      details: { id: 'a', outboxStatus: 'waiting' },
    })
    expect(fixture.nowMs() - fromMs).toEqual(between(15_000, 17_000))
    expect(statements.length).toEqual(between(5, 300))
  })

  test('warns that an alias is lost if the node has no engine for records', async (fixture) => {
    const { mail, begin } = await withDatabase(fixture, (database) => ({
      database,
      otherwise: undefined,
      jobs: sqlite('/jobs.db'),
    }))
    for (const id of 'ab') begin(id, { id, debounce })
    await fixture.pass(1_000)
    expect(fixture.events('jobAliasNotStored')).toMatchObject([{ name: 'j', id: 'b', into: 'a' }])
    expect((await mail.find('a')).input).toBe('b')
    expect(await mail.find('b')).toBeUndefined()
  })

  test('stores aliases that expire if records cannot become due', async (fixture) => {
    const { node, mail, begin } = await withDatabase(fixture)
    const records = await node.port('records')
    records.capabilities = { ...records.capabilities, due: false }
    const puts = spy(records, 'put')
    const takes = spy(records, 'take')
    for (const id of 'ab') begin(id, { id, debounce })
    await fixture.pass(1_000)
    expect(await mail.find('b')).toMatchObject({ id: 'a', input: 'b' })
    expect((await records.get('job-aliases', '1:j:b')).value).toBe('{"name":"j","to":"a"}')
    const { expiresInMs } = puts.flat().find(({ key }) => key === '1:j:b')
    expect(expiresInMs).toEqual(between(30 * dayMs, 365 * dayMs))
    expect(takes).toEqual([])
    // An id that is given to a job of its own is no longer an alias.
    await mail.begin(0, { id: 'b' })
    expect(await mail.cancel('b')).toBe(true)
    expect(await mail.cancel('b', { status: 'delayed' })).toBe(true)
    expect(await mail.reschedule('b', { priority: 1 })).toBe(false)
    expect(await mail.find('a')).toMatchObject({ status: 'delayed', priority: 0 })
  })

  test('purges aliases from time to time, and not with every job', async (fixture) => {
    const { node, begin } = await withDatabase(fixture)
    const takes = spy(await node.port('records'), 'take')
    for (const _ of range(30)) {
      begin(0, { debounce })
      await fixture.pass(6_000)
    }
    const purges = takes.filter(([space]) => space === 'job-aliases')
    expect(purges.length).toEqual(between(2, 10))
  })
})
