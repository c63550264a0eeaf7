/**
 * Work at a fixed rate on Postgres while another session keeps a snapshot, so that vacuum can remove nothing. The rows are
 * the time before, some minutes during, and the time after autovacuum has had its turn.
 */
import { lock } from 'holdfast/coordination'
import { saga } from 'holdfast/transactions'
import pg from 'pg'
import { check, measure, memory, nodeOn, paced, tally } from './measure.mjs'
import { work } from './work.mjs'

const sentAndHandled = (feature) => (node) => {
  const { send, consume } = work[feature](node)
  const handled = tally()
  consume(handled.add, { concurrency: 16 })
  return () => Promise.all([handled.reached(handled.count() + 1), send()])
}

function locking(node, nameOf) {
  const locks = lock(node, 'bench', { ttlMs: 30_000 })
  return async (number) => (await locks.acquire(nameOf(number))).release()
}

export const operations = {
  messages: sentAndHandled('messages'),
  jobs: sentAndHandled('jobs'),
  sagas(node) {
    const order = saga(node, 'order', { version: 1 })
      .step('reserve', { run: () => 1, compensate() {} })
      .step('pay', { run: () => 2 })
    return async (number) =>
      check((await order.run(number)).status === 'committed', 'the saga commits')
  },
  'locks, one name': (node) => locking(node, () => 'one'),
  'locks, 1,000 names': (node) => locking(node, (number) => `name-${number % 1_000}`),
}

export async function openTransaction(engine, feature, { openMinutes, rate }, report) {
  const node = nodeOn(engine)
  const operation = operations[feature](node)
  await node.start()
  const tenthMs = 6_000 * openMinutes
  const runFor = (ms) => paced(rate, ms, operation)
  async function row(transaction, ms) {
    const cost = await measure(engine, () => runFor(ms))
    report({ feature, transaction, ...cost, ...(await memory(engine)) })
  }

  await runFor(tenthMs / 6)
  await row('none', tenthMs / 3)
  const other = new pg.Client(engine.url)
  await other.connect()
  await other.query('begin isolation level repeatable read; select 1')
  for (let tenth = 1; tenth <= 10; tenth++) {
    if ([1, 5, 10].includes(tenth)) await row(`open for ${(tenth * openMinutes) / 10} min`, tenthMs)
    else await runFor(tenthMs)
  }
  await other.end()
  await runFor(tenthMs)
  await row('ended', tenthMs / 3)
  await node.stop()
}
