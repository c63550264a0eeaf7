// A consumer that writes each effect behind an inbox. A payload can name a fault, which strikes the first process that
// gets it: so every fault meets a message at work. It runs the built package, as a user's process would.
import { writeSync } from 'node:fs'
import { setTimeout as passMs } from 'node:timers/promises'
import { inbox, queue, topic } from 'holdfast/messaging'
import { brokers, connect } from './brokers.mjs'

const { address, kind, attemptsMax = 1_000, acknowledgesEarly } = JSON.parse(process.argv[2])
const { node, tx } = await connect(address)
const source = kind === 'queue' ? queue(node, 'orders') : topic(node, 'orders').group('ledger')
const booked = inbox(node, 'ledger')
const die = () => process.kill(process.pid, 'SIGKILL')
const isFirstStrike = (id) =>
  tx.prepare('INSERT OR IGNORE INTO struck VALUES (?)').run(id).changes === 1

async function book(payload, { id }) {
  if (payload === 'poison') die()
  await passMs(Math.random() * 2)
  const fault = payload !== 'plain' && isFirstStrike(id) ? payload : undefined
  if (fault === 'stop') {
    writeSync(1, `${id}\n`)
    process.kill(process.pid, 'SIGSTOP') // afterwards it goes on and ignores its signal
  }
  tx.exec('BEGIN IMMEDIATE')
  const table = booked.first(tx, id) ? 'effect' : 'repeat'
  tx.prepare(`INSERT INTO ${table} VALUES (?, ?)`).run(id, Number(process.hrtime.bigint() / 1_000n))
  if (fault === 'kill-before-commit') die()
  tx.exec('COMMIT')
  if (fault === 'kill-after-commit') die()
}

/** The mutant: the handler returns first, and the work follows when the broker has the acknowledgement. */
function bookLater(payload, delivery) {
  if (payload === 'plain') return book(payload, delivery)
  const isAcknowledged = ({ waiting, inFlight = 0 }) => waiting + inFlight === 0
  void (async () => {
    while (!isAcknowledged(await source.stats())) await passMs(50)
    await book(payload, delivery)
  })()
}

const { ttlMs } = brokers[address.broker]
source.consume(acknowledgesEarly ? bookLater : book, { concurrency: 16, ttlMs, attemptsMax })
await node.start()
