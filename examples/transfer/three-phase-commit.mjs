/** Three-phase commit between two real databases. Needs Postgres, MariaDB, pg and mysql2. */
import { holdfast, refuse } from 'holdfast'
import { threePhaseCommit } from 'holdfast/transactions'
import { balances, closeBanks, namespace, records, source, target } from './banks.mjs'

const node = holdfast({ namespace, records })
const transfer = threePhaseCommit(node, 'transfer', { version: 1, network: 'never-splits' })
  .step('debit', {
    database: source.database,
    run: async ({ cents }, { tx }) => (await source.add(tx, -cents)) || refuse('too little money'),
  })
  .step('credit', {
    database: target.database,
    run: ({ cents }, { tx }) => (cents > 50 ? refuse('above the limit') : target.add(tx, cents)),
  })
await node.start() // checks the databases, and finishes what a dead process has left prepared

const first = await transfer.run({ cents: 30 }, { id: 'transfer-1' })
await transfer.run({ cents: 30 }, { id: 'transfer-1' }) // the same id: nothing happens twice
console.log(`${first.status}: ${await balances()}`)

const second = await transfer.run({ cents: 60 }, { id: 'transfer-2' })
console.log(`${second.status}, ${second.reason}: ${await balances()}`)
await node.stop()
await closeBanks()
