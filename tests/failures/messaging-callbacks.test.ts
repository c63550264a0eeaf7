import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { outbox, queue, topic, transactionalMessage, webhook } from '../../src/api/messaging.ts'
import { refuse } from '../../src/core/errors/errors.ts'
import { userDatabase } from '../scenarios/user-database.sim.ts'
import { oddValueTests } from './odd-values.ts'

const ignore = () => {}
const once = { concurrency: 1, attemptsMax: 1 }
const schemaOf = (validate) => ({ '~standard': { version: 1, vendor: 'test', validate } })

const kinds = {
  queue(node, options = {}) {
    const made = queue(node, 'orders', options)
    return { sender: made, reader: made }
  },
  topic(node, options = {}) {
    const made = topic(node, 'orders', { ...options, partitions: 1 })
    return { sender: made, reader: made.group('mail') }
  },
}

/** The failure must end as a dead letter with a reason, and without the password. */
async function deadLettered({ node, wait }, reader) {
  await node.start()
  await wait(1_000)
  const reasons = []
  for await (const { reason } of reader.deadLetters()) reasons.push(reason)
  if (reasons.length !== 1 || /^$|hunter2/.test(reasons[0])) throw new Error(`letters: ${reasons}`)
}

function rowsOf([name, make]) {
  /** Another process sends; this one reads with the options. */
  const reading =
    (optionsOf, handlerOf = () => ignore) =>
    async (fixture) => {
      const other = fixture.another()
      await make(other).sender.send(1)
      await other.stop()
      const { reader } = make(fixture.node, optionsOf(fixture.fail))
      reader.consume(handlerOf(fixture.fail), once)
      await deadLettered(fixture, reader)
    }
  const sending =
    (optionsOf) =>
    ({ node, fail }) =>
      make(node, optionsOf(fail)).sender.sendAll([{ payload: 1 }, { payload: 2 }])
  return Object.entries({
    handler: reading(ignore, (fail) => fail),
    'async handler': reading(ignore, (fail) => async () => fail()),
    'schema on reading': reading((fail) => ({ schema: schemaOf(fail) })),
    'async schema on reading': reading((fail) => ({ schema: schemaOf(async () => fail()) })),
    upgrade: reading((fail) => ({ version: 2, upgrade: { 1: fail } })),
    'decode of a codec': reading((fail) => ({ codec: { encode: ignore, decode: fail } })),
    'schema on sending': sending((fail) => ({ schema: schemaOf(fail) })),
    'async schema on sending': sending((fail) => ({ schema: schemaOf(async () => fail()) })),
    'encode of a codec': sending((fail) => ({ codec: { encode: fail, decode: ignore } })),
    toJSON: ({ node, fail }) => make(node).sender.send({ toJSON: fail }),
    async 'filter of redrive'(fixture) {
      const { sender, reader } = make(fixture.node)
      reader.consume(() => refuse('no'), once)
      await sender.send(1)
      await deadLettered(fixture, reader)
      await reader.redrive(fixture.fail)
    },
  }).map(([callback, row]) => [`${name}: ${callback}`, row])
}

const batchRow = (handlerOf) => async (fixture) => {
  const orders = queue(fixture.node, 'orders')
  orders.consumeAll(handlerOf(fixture.fail), { batchMax: 2, attemptsMax: 1 })
  await orders.send(1)
  await deadLettered(fixture, orders)
}

const withDatabase = (row) => async (fixture) => {
  const database = userDatabase()
  const node = fixture.another({ database: sqlite(database) })
  return row({ ...fixture, node, database }).finally(() => node.stop())
}

oddValueTests({
  ...Object.fromEntries(Object.entries(kinds).flatMap(rowsOf)),
  'batch handler': batchRow((fail) => fail),
  'one message of a batch': batchRow(
    (fail) => (all) => Promise.allSettled(all.map(async () => fail())),
  ),
  'outbox: async schema in a synchronous transaction': withDatabase(async (fixture) => {
    const { node, database, fail } = fixture
    const orders = queue(node, 'orders', { schema: schemaOf(async () => fail()) })
    const mail = outbox(node, 'mail')
    await node.start()
    database.transact((tx) => mail.send(tx, orders, 1))
    await deadLettered(fixture, mail)
  }),
  'work of a transactional message': withDatabase(({ node, fail }) =>
    transactionalMessage(node, 'paid', { to: queue(node, 'orders') }).send(1, fail, { id: 'a' }),
  ),
  'webhook: schema': ({ node, fail }) =>
    webhook(node, 'paid', { schema: schemaOf(fail), secrets: [`whsec_${'a'.repeat(32)}`] }).send(
      1,
      { to: 'https://receiver.test/', id: 'a' },
    ),
})
