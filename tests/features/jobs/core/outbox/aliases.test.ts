import { expect, it } from 'vitest'
import { sqlite } from '../../../../../src/api/drivers/sqlite.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { job } from '../../../../../src/features/jobs/job/job.ts'
import { workflow } from '../../../../../src/features/jobs/workflow/workflow.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { userDatabase } from '../../../../scenarios/user-database.sim.ts'

const dayMs = 86_400_000
const debounce = { key: 'soap', delayMs: 5_000 }

/** The jobs are in another database than the transactions. */
function test(name, body, options = {}): void {
  it(name, () => {
    const database = userDatabase()
    const begin = (jobs, input, more) =>
      database.transact((tx) => jobs.beginIn(tx, input, { debounce, ...more })).id
    const run = (fixture) => {
      const pass = (ms) => sleep(fixture.node.runtime.timers, ms)
      return body({ ...fixture, database, begin, pass })
    }
    return withNode(run, { observe: [], database: sqlite(database as never), ...options })()
  })
}

async function consuming(node) {
  const inputs = []
  const indexing = job(node, 'index')
  indexing.consume(async (input, { progress }) => {
    inputs.push(input)
    await progress(input)
    return input
  })
  await node.start()
  return { indexing, inputs }
}

/** Replaces the calls of a method that `isAffected` selects. @returns undoes that. */
function replace(owner, method, isAffected, instead): () => void {
  const real = owner[method]
  owner[method] = (...values) =>
    isAffected(...values) ? instead(() => real(...values)) : real(...values)
  return () => Object.assign(owner, { [method]: real })
}
const down = () => Promise.reject(new UnavailableError('down'))

test(
  'wait, watch and find follow the id of a repeat, also in a process without the database',
  async ({ node, another, begin }) => {
    const { indexing, inputs } = await consuming(node)
    const ids = ['first', 'second'].map((input) => begin(indexing, input))
    const end = { status: 'completed', result: 'second' }
    let last: unknown
    for await (const update of indexing.watch(ids[1])) last = update
    expect(last).toMatchObject({ ...end, progress: 'second' })
    await using web = another({ database: undefined })
    for (const id of ids) {
      expect(id).toMatch(/^[0-9a-f]{32}$/)
      expect(await job(web, 'index').wait(id)).toEqual(end)
      expect(await job(web, 'index').find(id)).toMatchObject({ ...end, id: ids[0] })
    }
    expect(inputs).toEqual(['second'])
  },
  { secrets: ['s'.repeat(32)] },
)

test('cancel, retry and discard follow an id that the caller chose', async ({
  node,
  begin,
  pass,
}) => {
  const { indexing } = await consuming(node)
  expect(['a', 'b'].map((id) => begin(indexing, id, { id }))).toEqual(['a', 'b'])
  await pass(1_000)
  expect(await indexing.cancel('b')).toBe(true)
  expect((await indexing.find('a')).status).toBe('cancelled')
  expect(await indexing.retry('b')).toBe(true)
  expect(await indexing.wait('b')).toEqual({ status: 'completed', result: 'b' })
  expect(await indexing.discard('b')).toBe(true)
  expect([await indexing.find('a'), await indexing.find('b')]).toEqual([undefined, undefined])
})

test('a workflow can be signalled, found and cancelled by the id of a repeat', async ({
  node,
  begin,
  pass,
}) => {
  const review = workflow(node, 'review', {}, async (input, flow) => {
    await flow.progress([input, await flow.waitForSignal('approved')])
    await flow.sleep('archive', dayMs)
  })
  await node.start()
  const [first, second] = ['first', 'second'].map((input) => begin(review, input))
  await pass(10_000)
  await review.signal(second, 'approved', 'ann')
  await pass(1_000)
  expect(await review.find(second)).toMatchObject({ id: first, progress: ['second', 'ann'] })
  expect(await review.cancel(second)).toBe(true)
  expect(await review.wait(second)).toEqual({ status: 'cancelled' })
})

test('messages that the outbox delivers again, after the job has run, begin no job', async ({
  node,
  begin,
  pass,
}) => {
  const { indexing, inputs } = await consuming(node)
  const isDelete = ({ text }) => /^\s*delete from holdfast_outbox/i.test(text)
  const repair = replace(await node.port('database'), 'run', isDelete, down)
  const ids = ['first', 'second'].map((input) => begin(indexing, input))
  await pass(60_000)
  expect(inputs).toEqual(['second'])
  repair()
  await pass(60_000)
  expect(inputs).toEqual(['second'])
  expect((await indexing.find(ids[1])).id).toBe(ids[0])
})

test('a relay that dies between the job and its alias leaves one job, which the id finds', async ({
  node,
  another,
  begin,
  pass,
}) => {
  await using worker = another({ database: undefined })
  const { inputs } = await consuming(worker)
  const indexing = job(node, 'index')
  await node.start()
  const first = await indexing.begin('first', { debounce })
  const isAlias = ({ value }) => value?.includes('"to"')
  replace(await node.port('records'), 'put', isAlias, () => new Promise(() => {}))
  const second = begin(indexing, 'second')
  await pass(20_000)
  await node.stop({ drainMs: 0 })
  expect(inputs).toEqual(['second'])

  await using next = another()
  const resumed = job(next, 'index')
  await next.start()
  await pass(60_000)
  expect(await resumed.find(second)).toMatchObject({ id: first.id, result: 'second' })
  expect(inputs).toEqual(['second'])
})

test('the last input wins although the store fails for the first', async ({
  node,
  begin,
  pass,
}) => {
  const { indexing, inputs } = await consuming(node)
  let failures = 0
  const lost = () => Promise.reject(new OutcomeUnknownError('no answer'))
  const isFirst = (...values) => JSON.stringify(values).includes('first') && failures++ === 0
  const store = await node.port('jobs')
  for (const owner of [store, store.batch ?? {}]) replace(owner, 'add', isFirst, lost)
  for (const input of ['first', 'second']) begin(indexing, input)
  await pass(60_000)
  expect([inputs, failures]).toEqual([['second'], 2])
})

test("a begin wins over the same process's earlier beginIn", async ({
  node,
  database,
  begin,
  pass,
}) => {
  const { indexing, inputs } = await consuming(node)
  begin(indexing, 'first')
  database.exec('BEGIN')
  indexing.beginIn(database, 'rolled back', { debounce })
  database.exec('ROLLBACK')
  await indexing.beginAll(['second', 'third'].map((input) => ({ input, debounce })))
  await pass(61_000)
  expect(inputs).toEqual(['third'])
  replace(await node.port('database'), 'run', ({ text }) => text.includes('SUBSTR'), down)
  expect(await indexing.begin('without the database', { debounce })).toMatchObject({ isNew: true })
})

test('a redelivery recognizes its job after a reschedule, and another job with its id is refused', async ({
  node,
  begin,
  pass,
}) => {
  const { indexing, inputs } = await consuming(node)
  const isDelete = ({ text }) => /^\s*delete from holdfast_outbox/i.test(text)
  const repair = replace(await node.port('database'), 'run', isDelete, down)
  const options = { id: 'a', debounce: undefined, delayMs: 300_000 }
  begin(indexing, 'first', options)
  expect(await indexing.reschedule('a', { input: 'second' })).toBe(true)
  await pass(60_000)
  repair()
  begin(indexing, 'third', options)
  await pass(600_000)
  expect(inputs).toEqual(['second'])
  const text = 'SELECT seq FROM holdfast_outbox'
  expect((await (await node.port('database')).run({ text, values: [] })).rows).toEqual([{ seq: 2 }])
})

test('an alias lasts as long as its job, and is then deleted', async ({ node, begin, pass }) => {
  const indexing = job(node, 'index')
  await node.start()
  const [kept, gone] = ['kept', 'gone'].map((key) =>
    [1, 2].map((input) => begin(indexing, input, { debounce: { ...debounce, key } })),
  )
  await pass(1_000)
  await indexing.cancel(gone[0])
  await indexing.discard(gone[0])
  const records = await node.port('records')
  const stored = () => records.list('job-aliases', { limit: 10 })
  for (const { key, version } of await stored())
    await records.put({ space: 'job-aliases', key, expected: version, dueInMs: 0 })
  await pass(60_000)
  const later = begin(indexing, 3, { debounce: { ...debounce, key: 'later' } })
  await pass(1_000)
  expect((await stored()).map(({ key }) => key.slice(-32))).toEqual([...kept, later].sort())
  expect((await indexing.find(kept[1])).id).toBe(kept[0])
})

test(
  'without an outbox, a miss does not open the records',
  async ({ node }) => {
    const { indexing } = await consuming(node)
    const opened = []
    const { port } = node
    node.port = (name) => {
      opened.push(name)
      return port(name)
    }
    expect([await indexing.find('a'), await indexing.cancel('a')]).toEqual([undefined, false])
    await expect(indexing.wait('a')).rejects.toThrow('never begun')
    expect(opened).not.toContain('records')
  },
  { database: undefined },
)

for (const [name, options] of Object.entries({
  debounce: { debounce },
  unique: { debounce: undefined, unique: { key: 'soap' }, delayMs: 5_000 },
  id: { debounce: undefined, id: 'soap', delayMs: 5_000 },
})) {
  test(`cancel and discard cover a committed duplicate by ${name}`, async (fixture) => {
    const { node, another, begin, pass } = fixture
    const { indexing, inputs } = await consuming(node)
    await using web = another()
    const remote = job(web, 'index')
    const { id } = await remote.begin('text', options)
    const isPoll = ({ text }) => text.includes('target')
    replace(await node.port('database'), 'run', isPoll, (run) => pass(1_000).then(run))
    begin(indexing, 'text', options)
    expect([await remote.cancel(id), await remote.discard(id)]).toEqual([true, true])
    await pass(20_000)
    expect(inputs).toEqual([])
  })
}

test('reschedule comes after a committed duplicate', async ({ node, begin, pass }) => {
  const { indexing, inputs } = await consuming(node)
  const { id } = await indexing.begin('first', { debounce })
  begin(indexing, 'second')
  await indexing.reschedule(id, { delayMs: 0 })
  await pass(20_000)
  expect(inputs).toEqual(['second'])
})

test('the last input wins although only it has tags', async ({ node, begin, pass }) => {
  const { indexing, inputs } = await consuming(node)
  let failures = 0
  const isFirst = (...values) => JSON.stringify(values).includes('first') && failures++ === 0
  const store = await node.port('jobs')
  for (const owner of [store, store.batch ?? {}]) replace(owner, 'add', isFirst, down)
  begin(indexing, 'first')
  begin(indexing, 'second', { tags: { by: 'ann' } })
  await pass(20_000)
  expect(inputs).toEqual(['second'])
})

test('cancelAll finds a job by the tags of a committed duplicate', async ({
  node,
  begin,
  pass,
}) => {
  const { indexing } = await consuming(node)
  const tags = { by: 'ann' }
  await indexing.begin('first', { debounce })
  const isPoll = ({ text }) => text.includes('target')
  replace(await node.port('database'), 'run', isPoll, (run) => pass(1_000).then(run))
  begin(indexing, 'second', { tags })
  expect(await indexing.cancelAll({ tags })).toBe(1)
})

test('one unique key that a transaction begins five times runs once, however fast its job ends', async ({
  node,
  database,
  pass,
}) => {
  const { indexing, inputs } = await consuming(node)
  replace(await node.port('records'), 'put', Boolean, (put) => pass(500).then(put))
  const begin = (tx, input) => indexing.beginIn(tx, input, { unique: { key: 'soap' } }).id
  const ids = database.transact((tx) => [1, 2, 3, 4, 5].map((input) => begin(tx, input)))
  await pass(20_000)
  for (const id of ids) expect(await indexing.wait(id)).toMatchObject({ result: 1 })
  database.transact((tx) => begin(tx, 6))
  await pass(20_000)
  expect(inputs).toEqual([1, 6])
})

test('a unique job does not join the ended job whose id an earlier one has reused', async ({
  node,
  database,
  pass,
}) => {
  const { indexing, inputs } = await consuming(node)
  await indexing.run(1, { id: 'a' })
  database.transact((tx) => {
    indexing.beginIn(tx, 1, { id: 'a', unique: { key: 'soap' } })
    indexing.beginIn(tx, 2, { unique: { key: 'soap' } })
  })
  await pass(20_000)
  expect(inputs).toEqual([1, 2])
})
