/**
 * A service for rolling deploys. It sends each line of its input to a queue, under a lock and through the outbox where
 * there is a database, and prints each message that it consumes.
 */
import { createInterface } from 'node:readline'
import { holdfast } from 'holdfast'
import { lock } from 'holdfast/coordination'
import { outbox, queue } from 'holdfast/messaging'
import { openEngine } from './engines.mjs'

const { engine, address } = JSON.parse(process.argv[2])
const { drivers, own } = await openEngine(engine, address, {})
const node = holdfast({ namespace: 'shop', ...drivers })
const [orders, mail] = [queue(node, 'orders'), own && outbox(node, 'mail')]
orders.consume((id) => process.stdout.write(`${id}\n`), { concurrency: 1 })
await node.start()
process.stdout.write('started\n')

const send = (id) =>
  own ? own.database.transaction((tx) => mail.send(tx, orders, id)) : orders.send(id)
for await (const id of createInterface({ input: process.stdin })) {
  await lock(node, 'sender', { ttlMs: 10_000 }).run('all', () => send(id))
}
await node.stop()
process.stdout.write('', () => process.exit(0))
