/** Isolation: transactions that meet run again as a whole, in your database or in a store of Holdfast. */
import { holdfast, refuse } from 'holdfast'
import * as transactions from 'holdfast/transactions'
import { database, db } from './database.mjs'
import { otherwise } from './engine.mjs'

const { commutativeUpdate, transaction, transactionalStore } = transactions
const node = holdfast({ namespace: 'examples', otherwise })
const wallet = db.schema.createTable('wallet').addColumn('id', 'integer')
await wallet.addColumn('cents', 'integer').execute()
await db.insertInto('wallet').values({ id: 1, cents: 1_000 }).execute()

const pay = transaction(node, 'pay', { database, isolation: 'serializable' })
const take = (tx) => commutativeUpdate(tx, 'wallet', { id: 1, column: 'cents', by: -499, min: 0 })
const paid = await Promise.all([pay.run(take), pay.run(take), pay.run(take)])
console.log('paid', paid.filter(Boolean).length, 'of 3')

// Write skew: each of two doctors may leave if the other stays.
const { twoPhaseLocking, timestampOrdering, optimistic, mvcc } = transactions
const snapshots = mvcc({ isolation: 'snapshot' })
for (const control of [twoPhaseLocking(), timestampOrdering(), optimistic(), mvcc(), snapshots]) {
  const away = transactionalStore(node, control.control, { control })
  const leave = (me, other) =>
    away.run(async (tx) => ((await tx.get(other)) ? refuse('one must stay') : tx.set(me, true)))
  const ends = await Promise.allSettled([leave('ada', 'bob'), leave('bob', 'ada')])
  console.log(`${control.control}:`, ends.filter(({ reason }) => reason).length, 'on call')
}
await node.stop()
await db.destroy()
