/** TCC between two real databases. Needs Postgres, MariaDB, pg and mysql2, or the arguments: sqlite sqlite */
import { holdfast, refuse } from 'holdfast'
import { participant, tcc } from 'holdfast/transactions'
import { balances, closeBanks, namespace, records, source, target } from './banks.mjs'

const node = holdfast({ namespace, records })
/** A bank's side, usually behind an RPC: each call takes effect once, and a try after its cancel is refused. */
function side(name, { database, add }) {
  const holds = participant(node, name, { database })
  return (verb, id, cents, frozen) =>
    database.transaction((tx) => holds[verb](tx, id, () => add(tx, cents, frozen)))
}
const [debit, credit] = [side('debits', source), side('credits', target)]

const transfer = tcc(node, 'transfer', { version: 1 })
  .step('debit', {
    try: async (cents, { id }) => (await debit('apply', id, -cents, cents)) || refuse('too little'),
    confirm: (cents, { id }) => debit('confirm', id, 0, -cents),
    cancel: (cents, { id }) => debit('undo', id, cents, -cents),
  })
  .step('credit', {
    try: (cents, { id }) =>
      cents > 50 ? refuse('above the limit') : credit('apply', id, 0, cents),
    confirm: (cents, { id }) => credit('confirm', id, cents, -cents),
    cancel: (cents, { id }) => credit('undo', id, 0, -cents),
  })
await node.start()

const first = await transfer.run(30, { id: 'transfer-1' })
await transfer.run(30, { id: 'transfer-1' }) // the same id: nothing happens twice
console.log(`${first.status}: ${await balances()}`)

const second = await transfer.run(60, { id: 'transfer-2' })
console.log(`${second.status}, ${second.reason}: ${await balances()}`)
await node.stop()
await closeBanks()
