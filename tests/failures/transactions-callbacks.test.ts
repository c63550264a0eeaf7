import { DatabaseSync } from 'node:sqlite'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { topic } from '../../src/api/messaging.ts'
import {
  byValue,
  choreography,
  idempotency,
  optimistic,
  participant,
  saga,
  tcc,
  transaction,
  transactionalStore,
  twoPhaseCommit,
} from '../../src/api/transactions.ts'
import { refuse } from '../../src/core/errors/errors.ts'
import { oddValueTests } from './odd-values.ts'

const run = () => {}
const no = () => refuse('no')
const version = 1
const schema = (validate) => ({ '~standard': { version: 1, vendor: 'test', validate } })
const database = () => sqlite(new DatabaseSync(':memory:'))

/** Lets a transaction run for a while. Its failure must be in its record, and must not interrupt its executor. */
const running = (define) => async (fixture) => {
  const made = define(fixture)
  await made.begin(1, { id: '1' })
  await fixture.wait(500)
  const { steps } = await made.find('1')
  if (!steps.some(({ error }) => error && error !== 'no' && !/hunter2/.test(error)))
    throw new Error('not in the record')
}
const sagaOf = (steps, options = () => ({})) =>
  running(({ node, fail }) =>
    Object.entries(steps(fail, node)).reduce(
      (made, [name, step]) => made.step(name, step),
      saga(node, 's', { version, ...options(fail) }),
    ),
  )
const tccOf = (first, second = {}) =>
  running(({ node, fail }) => {
    const step = { try: run, confirm: run, cancel: run }
    return tcc(node, 't', { version })
      .step('a', { ...step, [first]: fail })
      .step('b', { ...step, ...second })
  })
const watching =
  (name) =>
  async ({ node, fail, wait }) => {
    const from = topic(node, 'events')
    choreography(node, 'c', { from, id: () => '1', end: run, timeoutMs: 100, [name]: fail })
    await node.start()
    await from.send({})
    await wait(2_000)
  }
const participating =
  (verb) =>
  async ({ node, fail }) => {
    const holds = participant(node, 'holds')
    await database().transaction((tx) => {
      if (verb !== 'apply') holds.apply(tx, '1', run)
      holds[verb](tx, '1', fail)
    })
  }
const runner = (node) => transaction(node, 't', { database: database(), isolation: 'serializable' })

oddValueTests({
  'saga step': sagaOf((fail) => ({ a: { run: fail, attemptsMax: 1 } })),
  'async saga pivot': sagaOf((fail) => ({ a: { run: async () => fail(), pivot: true } })),
  compensation: sagaOf((fail) => ({ a: { run, compensate: fail }, b: { run: no } })),
  'toJSON of a result': sagaOf((fail) => ({ a: { run: () => ({ toJSON: fail }) } })),
  'input of a nested saga': sagaOf((fail, node) => ({
    a: { saga: saga(node, 'inner', { version }).step('b', { run }), input: fail },
  })),
  'saga branch': running(({ node, fail }) =>
    saga(node, 's', { version }).parallel({ a: { run: fail, attemptsMax: 1 }, b: { run } }),
  ),
  'saga schema': sagaOf(
    () => ({ a: { run } }),
    (fail) => ({ input: schema(fail) }),
  ),
  'saga codec': sagaOf(
    () => ({ a: { run } }),
    (fail) => ({ codec: { encode: fail, decode: fail } }),
  ),
  'TCC try': tccOf('try', {}),
  'TCC confirm': tccOf('confirm'),
  'TCC cancel': tccOf('cancel', { try: no }),
  'two-phase commit step': running(({ node, fail }) =>
    twoPhaseCommit(node, 't', { version }).step('a', { database: database(), run: fail }),
  ),
  'choreography id': watching('id'),
  'choreography end': watching('end'),
  'choreography step': watching('step'),
  'choreography overdue': watching('overdue'),
  'idempotent work': ({ node, fail }) => idempotency(node, 'i', { ttlMs: 1_000 }).run('1', 1, fail),
  'toJSON of a request': ({ node, fail }) =>
    idempotency(node, 'i', { ttlMs: 1_000 }).run('1', { toJSON: fail }, run),
  'toJSON of a response': ({ node, fail }) =>
    idempotency(node, 'i', { ttlMs: 1_000 }).run('1', 1, async () => ({ toJSON: fail })),
  'participant apply': participating('apply'),
  'participant confirm': participating('confirm'),
  'participant undo': participating('undo'),
  'transaction work': ({ node, fail }) => runner(node).run(fail),
  afterCommit: ({ node, fail }) => runner(node).run((_, { afterCommit }) => afterCommit(fail)),
  'transactional store work': ({ node, fail }) =>
    transactionalStore(node, 's', { control: optimistic() }).run(fail),
  isRisky: ({ node, fail }) => {
    const definition = saga(node, 's', { version }).step('a', { run })
    return byValue({ isRisky: fail, risky: definition, otherwise: definition }).run(1)
  },
})
