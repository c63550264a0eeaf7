/** `flow.transaction` takes effect once, and says correctly whether it did. `tests/features/jobs/workflow` has the cases that need a server. */
import { refuse } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { job, workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { userDatabase } from '../../../../scenarios/user-database.sim.ts'
import { dayMs, fail } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'

function ledger() {
  const connection = userDatabase('CREATE TABLE credit (amount INTEGER)')
  const rows = (table) => connection.prepare(`SELECT * FROM ${table}`).all()
  return { connection, database: sqlite(connection), rows }
}

function credit(tx): string {
  tx.exec('INSERT INTO credit VALUES (1)')
  return 'receipt'
}

/** Calls `afterCommit` in place of answering the first transaction that has credited. */
function losingResponse({ database, rows }, afterCommit) {
  let isLost = false
  async function transaction(...parameters) {
    const result = await database.transaction(...parameters)
    if (isLost || rows('credit').length === 0) return result
    isLost = true
    return afterCommit()
  }
  return { ...database, transaction }
}

for (const attemptsMax of [1, 2]) {
  test(`a commit whose answer is lost gives its result, with attemptsMax ${attemptsMax}`, async ({
    node,
  }) => {
    const books = ledger()
    const database = losingResponse(books, fail)
    const made = workflow(node, 'w', {}, (_, flow) =>
      flow.transaction('t', database, credit, { attemptsMax }),
    )
    expect(await made.run(0)).toEqual({ status: 'completed', result: 'receipt' })
    expect(books.rows('credit')).toHaveLength(1)
  })
}

for (const [title, work, message] of [
  ['throws', (tx) => credit(tx) && fail(), /down/],
  ['refuses', (tx) => credit(tx) && refuse('no'), /no/],
  ['is asynchronous', async (tx) => credit(tx), /synchronous/],
  ['returns what cannot be stored', (tx) => credit(tx) && fail, /result of step "t"/],
]) {
  test(`a pivot that ${title} is rolled back, so its run fails and is not parked`, async ({
    node,
    pass,
  }) => {
    const { database, rows } = ledger()
    const made = workflow(node, 'w', {}, (_, flow) =>
      flow.transaction('t', database, work, { pivot: true, attemptsMax: 2 }),
    )
    await made.begin(0, { id: 'a' })
    await pass(1_000)
    expect(await made.find('a')).toMatchObject({
      status: 'failed',
      error: { message: expect.stringMatching(message) },
    })
    expect(rows('credit')).toEqual([])
  })
}

test('work that commits by itself is not repeated', async ({ node }) => {
  const { connection, database, rows } = ledger()
  const work = (tx) => [credit(tx), connection.exec('COMMIT; BEGIN'), fail()]
  const made = workflow(node, 'w', {}, (_, flow) => flow.transaction('t', database, work))
  expect(await made.run(0)).toMatchObject({ status: 'failed', error: { outcome: 'unknown' } })
  expect(rows('credit')).toHaveLength(1)
})

for (const hasCommitted of [true, false]) {
  test(`a cancel after a crash compensates ${hasCommitted ? 'a commit' : 'nothing without a commit'}`, async ({
    node,
    deploy,
    pass,
  }) => {
    const books = ledger()
    const undone = []
    const define = (on, database, concurrency = 1) =>
      workflow(on, 'w', { ttlMs: 100, concurrency }, (_, flow) =>
        flow.transaction('t', database, credit, { compensate: (result) => undone.push(result) }),
      )
    const client = define(node, books.database, 0)
    await client.begin(0, { id: 'a' })
    const stuck = hasCommitted
      ? losingResponse(books, hang)
      : { ...books.database, transaction: hang }
    const { kill } = await deploy((on) => define(on, stuck))
    await pass(200)
    kill()
    await client.cancel('a')
    await deploy((on) => define(on, books.database))
    expect(await client.wait('a')).toEqual({ status: 'cancelled' })
    expect(undone).toEqual(hasCommitted ? ['receipt'] : [])
  })
}

test("a step's row is deleted after a week, unless its run is still open", async ({
  deploy,
  pass,
}) => {
  const { database, rows } = ledger()
  const define = (node) =>
    workflow(node, 'w', { retainMs: 30 * dayMs }, async (_, flow) => {
      await flow.transaction('t', database, credit)
      if (flow.id === 'open') await flow.waitForSignal('never')
    })
  for (const [id, days] of [
    ['open', 0],
    ['old', 2],
    ['recent', 6],
    ['today', 0],
  ]) {
    const { app, node } = await deploy(define)
    await app.begin(0, { id })
    await pass(200)
    await node.stop()
    await pass(days * dayMs)
  }
  expect(
    rows('holdfast_workflow_step')
      .map(({ run }) => run)
      .sort(),
  ).toEqual(['open', 'recent', 'today'])
})

test('wait after beginIn does not take the result of an expired job with that id', async ({
  deploy,
  pass,
}) => {
  const { connection, database } = ledger()
  const { app } = await deploy((node) => job(node, 'j', { retainMs: 0 }), { database })
  app.consume((input) => input)
  await pass(1_000)
  await app.run('old', { id: 'a' })
  await pass(10)
  connection.transact((tx) => app.beginIn(tx, 'new', { id: 'a' }))
  expect(await app.wait('a')).toEqual({ status: 'completed', result: 'new' })
})
