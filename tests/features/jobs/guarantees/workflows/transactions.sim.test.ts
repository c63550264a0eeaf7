/** The rows behind `flow.transaction`, on a mock of an asynchronous client that runs each dialect's statements on SQLite. */
import { sqlite } from 'holdfast/drivers/sqlite'
import { workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { userDatabase } from '../../../../scenarios/user-database.sim.ts'
import { dayMs, fail, latch, range } from '../helpers.ts'
import { between } from '../matchers.ts'
import { test } from '../virtual-time.ts'

/** `hooks[n]` runs in place of transaction `n`, and gets a function that runs it. */
function mockDatabase(dialect = 'sqlite') {
  const connection = userDatabase()
  const [statements, options, hooks] = [[], [], []]
  async function run({ text, values }) {
    statements.push(text)
    const translated = text
      .replace('ON DUPLICATE KEY UPDATE closed = closed', 'ON CONFLICT DO NOTHING')
      .replace(' FOR UPDATE', '')
      .replace(/WHERE CASE .* END/s, 'WHERE true') // the advisory locks of Postgres
    const used = values.slice(0, translated.split('?').length - 1)
    return { rows: connection.prepare(translated).all(...used), changed: 0 }
  }
  const tx = { holdfastRunner: () => ({ dialect, sync: false, run }) }
  async function runAlone(work) {
    connection.exec('BEGIN')
    try {
      const result = await work(tx)
      connection.exec('COMMIT')
      return result
    } catch (error) {
      connection.exec('ROLLBACK')
      throw error
    }
  }
  let last = Promise.resolve()
  function transaction(work, given) {
    const send = () => {
      const result = last.then(() => runAlone(work))
      last = result.catch(() => {})
      return result
    }
    return hooks[options.push(given) - 1]?.(send) ?? send()
  }
  const rows = () => connection.prepare('SELECT * FROM holdfast_workflow_step ORDER BY run').all()
  const database = { ...sqlite(connection), transaction }
  return { connection, database, statements, options, hooks, rows }
}

const define = (node, database, work, options = {}) =>
  workflow(node, 'w', {}, (name, flow) => flow.transaction(name ?? 't', database, work, options))
const conflict = () => Promise.reject(new Error('database is locked'))
const down = async () => fail()

for (const [dialect, lock] of [
  ['postgres', [/^INSERT .* ON CONFLICT .* RETURNING/s]],
  ['mysql', [/INSERT .* ON DUPLICATE KEY/s, /SELECT .* FOR UPDATE$/]],
]) {
  test(`a repeated attempt on ${dialect} locks the row, and takes its result`, async ({ node }) => {
    const { database, statements, options, hooks, rows } = mockDatabase(dialect)
    hooks.push((send) => send().then(fail))
    let count = 0
    const runs = define(node, database, async () => ++count, { isolation: 'serializable' })
    expect(await runs.run(null, { id: 'r' })).toEqual({ status: 'completed', result: 1 })
    expect(count).toBe(1)
    // SQLite has no row locks, so only the statements show that each attempt takes one.
    for (const pattern of lock)
      expect(statements.filter((text) => pattern.test(text)).length).toBeGreaterThanOrEqual(2)
    expect(options[0]).toStrictEqual({ signal: expect.any(AbortSignal), isolation: 'serializable' })
    expect(rows()).toMatchObject([{ scope: 'test/w', run: 'r', closed: 0 }])
  })
}

test('a NUL in the name of a step is escaped only on Postgres', async ({ node }) => {
  const { database, options, rows, connection } = mockDatabase()
  const runs = define(node, database, (_, { id }) => id)
  const plain = await runs.run('a\0b', { id: '1' })
  database.dialect = 'postgres'
  const escaped = await runs.run('a\0b', { id: '2' })
  const find = connection.prepare('SELECT run FROM holdfast_workflow_step WHERE id = ?')
  expect(escaped.result).toContain('\0')
  expect([plain.result, escaped.result.replace('\0', '%00')].flatMap((id) => find.all(id))).toEqual(
    rows().map(({ run }) => ({ run })),
  )
  expect(options[0]).toStrictEqual({ signal: expect.any(AbortSignal) })
})

test('an attempt that was given up cannot commit later, also after a conflict', async ({
  node,
}) => {
  const { database, hooks, rows } = mockDatabase()
  const gate = latch()
  let late: Promise<unknown> | undefined
  const delay = (send) => {
    late = gate.opened.then(send)
    return late
  }
  hooks.push(down, delay, conflict)
  let count = 0
  const runs = define(node, database, () => ++count, { attemptsMax: 2, timeoutMs: 200 })
  expect((await runs.run()).status).toBe('failed')
  gate.open()
  await expect(late).rejects.toThrow('the run has given up attempt 2 at step "t"')
  expect(count).toBe(0)
  expect(rows()).toMatchObject([{ closed: 2, result: '' }])
})

test('an operator can retry a step whose attempts were given up', async ({ node, pass }) => {
  const { database, hooks, rows } = mockDatabase()
  hooks.push(down)
  const runs = workflow(node, 'w', {}, async (_, flow) => {
    await flow.step('pivot', () => {}, { pivot: true })
    return flow.transaction('t', database, () => 'done', { attemptsMax: 1 })
  })
  await runs.begin(null, { id: 'r' })
  await pass(500)
  await runs.retry('r')
  expect((await runs.wait('r')).result).toBe('done')
  expect(rows()).toMatchObject([{ closed: 1 }])
})

test('giving up leaves a committed row as it is', async ({ node }) => {
  const { database, hooks, rows } = mockDatabase()
  hooks.push((send) => send().then(fail))
  const end = await define(node, database, () => 'done', { attemptsMax: 1 }).run()
  expect(end.result).toBe('done')
  expect(rows()).toMatchObject([{ closed: 0 }])
})

test('a few conflicts cost no attempt', async ({ node }) => {
  const { database, hooks } = mockDatabase()
  hooks.push(...Array(5).fill(conflict))
  expect((await define(node, database, (_, step) => step.attempt).run()).result).toBe(1)
})

test('conflicts that go on cost an attempt', async ({ node }) => {
  const { database, hooks } = mockDatabase()
  hooks.push(...Array(100).fill(conflict))
  const runs = define(node, database, (_, step) => step.attempt, { attemptsMax: 100 })
  expect((await runs.run()).result).toBeGreaterThan(1)
})

test('a result is encrypted for its own row', async ({ deploy }) => {
  const { database, rows } = mockDatabase()
  const { app, node } = await deploy((on) => define(on, database, () => 'receipt'), {
    secrets: ['s'.repeat(43)],
  })
  await app.run()
  const [{ scope, id, result }] = rows()
  expect(result).not.toContain('receipt')
  expect(node.encryption.decrypt(result, ['workflow-step', scope, id])).toContain('receipt')
})

test('old rows are purged in batches, faster than new ones come, and those of open runs are renewed', async ({
  node,
  nowMs,
  pass,
}) => {
  const { database, connection, rows, statements } = mockDatabase()
  const runs = workflow(node, 'w', {}, async (count, flow) => {
    for (const _ of range(count)) await flow.transaction('t', database, () => {})
  })
  await runs.begin(0, { id: 'open', delayMs: dayMs })
  await runs.run(1, { id: 'ended' })
  await pass(100)
  expect(statements.filter((text) => text.startsWith('DELETE'))).toEqual([])
  const insert = connection.prepare(
    `INSERT INTO holdfast_workflow_step VALUES (?, ?, ?, 0, '1', ?)`,
  )
  const fromMs = Math.floor(nowMs())
  const oldMs = fromMs - 7 * dayMs - 1_000
  insert.all('test/w', 'open', 'open', oldMs - 1)
  insert.all('test/other', 'foreign', 'gone', oldMs - 1)
  insert.all('test/w', 'young', 'gone', oldMs + 60_000)
  for (const at of range(450))
    insert.all('test/w', `old ${at}`, at % 2 ? 'ended' : 'gone', oldMs + at)
  const kept = () => rows().filter(({ run }) => run !== 'new')
  await runs.run(410, { id: 'new' })
  await pass(100)
  const ids = kept().map(({ id }) => id)
  expect(ids.filter((id) => id.startsWith('old'))).toEqual([])
  expect(ids).toEqual(expect.arrayContaining(['foreign', 'young', 'open']))
  expect(statements.filter((text) => text.startsWith('DELETE')).length).toEqual(between(2, 40))
  expect(kept().find(({ id }) => id === 'open').at_ms).toBeGreaterThanOrEqual(fromMs)
})

test('a purge that finds nothing takes at most one transaction', async ({ node, pass, events }) => {
  const { database, options } = mockDatabase()
  await define(node, database, () => {}).run()
  await pass(100)
  const [_ofStep, ...ofPurge] = options
  expect(ofPurge.length).toBeLessThanOrEqual(1)
  expect(events('workflowNotesNotPurged')).toEqual([])
})

for (const isStopped of [false, true]) {
  test(`a failed purge is ${isStopped ? 'not reported after a stop' : 'reported'}`, async (fixture) => {
    const { database, hooks } = mockDatabase()
    hooks.push(undefined, () => fixture.pass(1_000).then(fail))
    const { app, node } = await fixture.deploy((on) => define(on, database, () => {}))
    expect((await app.run()).status).toBe('completed')
    if (isStopped) await node.stop({ drainMs: 0 })
    await fixture.pass(1_000)
    expect(fixture.events('workflowNotesNotPurged')).toMatchObject(
      isStopped ? [] : [{ workflow: 'w', error: expect.stringContaining('down') }],
    )
  })
}
