import { expect, it } from 'vitest'
import { sqlite } from '../../../../../src/api/drivers/sqlite.ts'
import { OutcomeUnknownError } from '../../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { job } from '../../../../../src/features/jobs/job/job.ts'
import { workflow } from '../../../../../src/features/jobs/workflow/workflow.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { createJobSource } from '../../../../../src/tools/console/work/jobs/source.ts'
import { userDatabase } from '../../../../scenarios/user-database.sim.ts'

const define = (node) => ({
  mail: job(node, 'mail'),
  vote: workflow(node, 'vote', {}, async (input, flow) => [
    input,
    await flow.waitForSignal('cast'),
    await flow.waitForSignal('cast'),
  ]),
})

/** A stopped process has left the job and the run `a` in the outbox. Nothing relays them until `relayIn`. */
function test(name, body): void {
  it(name, () => {
    const database = userDatabase()
    async function run({ node, another }) {
      const writer = another()
      const features = Object.values(define(writer))
      await writer.start()
      database.exec('BEGIN')
      for (const feature of features) feature.beginIn(database, 'input', { id: 'a' })
      await writer.stop({ drainMs: 0 })
      database.exec('COMMIT')
      await using relay = another()
      const worker = define(relay)
      const pass = (ms) => sleep(node.runtime.timers, ms)
      const relayIn = (ms) => pass(ms).then(() => relay.start())
      await body({ ...define(node), node, database, worker, pass, relayIn })
    }
    const secrets = ['s'.repeat(32)]
    return withNode(run, { observe: [], secrets, database: sqlite(database as never) })()
  })
}

const notApplied = (text) => ({ outcome: 'not-applied', message: expect.stringContaining(text) })

for (const [name, [call, expected]] of Object.entries({
  find: [({ mail }) => mail.find('a'), { status: 'waiting' }],
  cancel: [({ mail }) => mail.cancel('a'), true],
  cancelAll: [({ mail }) => mail.cancelAll(), 1],
  rescheduleAll: [({ mail }) => mail.rescheduleAll({}, { priority: 1 }), 1],
  'cancelAll of runs': [({ vote }) => vote.cancelAll(), 1],
  "an operator's bulk cancel": [
    ({ node }) =>
      createJobSource(node, 'job').act('mail', 'cancel', { filter: { status: 'waiting' } }),
    { applied: 1 },
  ],
  reschedule: [({ mail }) => mail.reschedule('a', { input: 'other' }), true],
  'find of a run': [({ vote }) => vote.find('a'), { input: 'input' }],
  'cancel of a run': [({ vote }) => vote.cancel('a'), true],
  signal: [({ vote }) => vote.signal('a', 'cast', 1), undefined],
  signalOrBegin: [({ vote }) => vote.signalOrBegin('a', 'cast', 1, 'other'), { isNew: false }],
  "an operator's cancel": [
    ({ node }) => createJobSource(node, 'job').act('mail', 'cancel', { ids: ['a'] }),
    { applied: 1 },
  ],
})) {
  test(`${name} waits for the relay`, async (fixture) => {
    const [result] = await Promise.all([call(fixture), fixture.relayIn(1_000)])
    expect({ result }).toMatchObject({ result: expected })
  })
}

test('without a relay, a call fails and a wait goes on', async ({ mail, worker, relayIn }) => {
  await expect(mail.cancel('a')).rejects.toMatchObject(notApplied('still in the outbox'))
  expect(await mail.cancel('other')).toBe(false)
  worker.mail.consume(() => 'sent')
  const [end] = await Promise.all([mail.wait('a'), relayIn(90_000)])
  expect(end).toEqual({ status: 'completed', result: 'sent' })
})

test('a wait for the relay can be aborted', async ({ mail, node }) => {
  const abort = new AbortController()
  node.runtime.timers.schedule(100, () => abort.abort())
  await expect(mail.wait('a', { signal: abort.signal })).rejects.toMatchObject({
    code: 'cancelled',
  })
})

test('a delivery just before the lookup is seen, and signals keep their order', async (fixture) => {
  const { node, vote, pass, relayIn } = fixture
  const store = await node.port('database')
  const { run } = store
  store.run = (statement) => pass(3_000).then(() => run(statement))
  await Promise.all([
    vote.signal('a', 'cast', 1),
    relayIn(1_000),
    pass(2_000).then(() => vote.signal('a', 'cast', 2)),
  ])
  expect((await vote.wait('a')).result).toEqual(['input', 1, 2])
})

test('a row of release 0.3 delays no other id', async ({ mail, database, node }) => {
  const [{ target, id, message }] = database.prepare('SELECT * FROM holdfast_outbox').all()
  const place = ['outbox', 'holdfast-jobs', target]
  const text = node.encryption.decrypt(message, [...place, id])
  database
    .prepare("UPDATE holdfast_outbox SET id = '01ab', message = ? WHERE id = ?")
    .run(node.encryption.encrypt(text, [...place, '01ab']), id)
  expect(await mail.cancel('other')).toBe(false)
})

test('a dead letter is named as the cause', async ({ mail, database, relayIn }) => {
  database.exec("UPDATE holdfast_outbox SET message = 'damaged'")
  await relayIn(0)
  for (const call of [mail.cancel, mail.wait])
    await expect(call('a')).rejects.toMatchObject(notApplied('dead letter'))
})

test('only a miss needs the database', async ({ mail, node }) => {
  const store = await node.port('database')
  store.run = () => Promise.reject(new OutcomeUnknownError('no answer'))
  expect(await mail.cancel((await mail.begin(1)).id)).toBe(true)
  await expect(mail.cancel('a')).rejects.toMatchObject(notApplied('no answer'))
})

test('misses do not pile up behind a database that does not answer', async (fixture) => {
  const { mail, node, pass } = fixture
  await node.port('jobs') // opening the file asks the database which file it has
  const store = await node.port('database')
  const { run } = store
  let statements = 0
  store.run = async () => {
    statements += 1
    await pass(60_000)
    throw new OutcomeUnknownError('timeout')
  }
  const misses = Promise.allSettled(Array.from({ length: 200 }, (_, n) => mail.find(`${n}`)))
  const failure = { reason: notApplied('no answer within 15 s') }
  expect(await Promise.race([misses, pass(16_000)])).toMatchObject(Array(200).fill(failure))
  await pass(50_000)
  expect(statements).toBe(1)
  store.run = run
  expect(await mail.find('other')).toBeUndefined()
})

test('an id is unknown in an open transaction, and without the table', async ({
  mail,
  database,
}) => {
  database.exec('BEGIN')
  expect(await mail.find('other')).toBeUndefined()
  database.exec('COMMIT; DROP TABLE holdfast_outbox')
  expect(await mail.find('other')).toBeUndefined()
})

test('a transaction does not wait for the job that it has begun', async ({
  node,
  mail,
  database,
}) => {
  await node.start()
  database.exec('BEGIN')
  expect(await mail.find(mail.beginIn(database, 0).id)).toBeUndefined()
  database.exec('ROLLBACK')
})

test("an operator's bulk action leaves what is begun while it waits", async (fixture) => {
  const { node, mail, pass, relayIn } = fixture
  await mail.begin('earlier')
  const filter = { status: 'waiting' }
  const action = createJobSource(node, 'job').act('mail', 'cancel', { filter })
  const later = pass(500).then(() => mail.begin('later'))
  const [{ applied }, { id }] = await Promise.all([action, later, relayIn(1_000)])
  expect([applied, (await mail.find(id)).status]).toEqual([2, 'waiting'])
})

test('a bulk command leaves what is begun while it waits, and waits for no other name', async (fixture) => {
  const { node, mail, pass, relayIn } = fixture
  expect(await job(node, 'other').cancelAll()).toBe(0)
  await expect(mail.cancelAll()).rejects.toMatchObject(notApplied('still in the outbox'))
  const later = pass(500).then(() => mail.begin('later'))
  const [count, { id }] = await Promise.all([mail.cancelAll(), later, relayIn(1_000)])
  expect([count, (await mail.find(id)).status]).toEqual([1, 'waiting'])
})
