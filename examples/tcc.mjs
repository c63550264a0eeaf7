/** TCC (try, confirm, cancel): an empty rollback and a hanging try corrupt an account, unless a participant guards it. */
import { holdfast, refuse } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { participant, tcc } from 'holdfast/transactions'
import { closeDatabase, database, sql, sqlIn, transaction } from './database.mjs'
import { temporaryFolder } from './engine.mjs'

const records = sqlite(`${temporaryFolder()}/log.db`) // the coordinator's log
const node = holdfast({ namespace: 'examples', database, records, observe: [] })
await sql('CREATE TABLE wallet (free INT, frozen INT)')
await sql('INSERT INTO wallet VALUES (100, 0)')

// The wallet service. A participant records each call in the same transaction as its effect.
const holds = participant(node, 'holds', { database })
let isGuarded = false
async function call(label, verb, id, free, frozen) {
  const change = async (tx) =>
    void (await sqlIn(tx, 'UPDATE wallet SET free = free + ?, frozen = frozen + ?', free, frozen))
  const refusal = await transaction((tx) =>
    isGuarded ? holds[verb](tx, id, () => change(tx)) : change(tx),
  ).then(
    () => '',
    (error) => ` (${error.code})`,
  )
  const [wallet] = await sql('SELECT free, frozen FROM wallet')
  console.log(`  ${label}${refusal}: ${wallet.free} free, ${wallet.frozen} frozen`)
}

let delayedTry
const pay = tcc(node, 'pay', { version: 1 })
  .step('wallet', {
    try({ cents, isDelayed }, { id }) {
      if (!isDelayed) return call('try', 'apply', id, -cents, cents)
      delayedTry = () => call('the delayed try arrives', 'apply', id, -cents, cents)
      throw new Error('timeout: the request is stuck in the network')
    },
    confirm: ({ cents }, { id }) => call('confirm', 'confirm', id, 0, -cents),
    cancel: ({ cents }, { id }) => call('cancel', 'undo', id, cents, -cents),
  })
  .step('seat', {
    try: ({ isSoldOut }) => (isSoldOut ? refuse('sold out') : 'reserved'),
    confirm() {},
    cancel() {},
  })
await node.start()

async function run(title, order) {
  console.log(title)
  await sql('UPDATE wallet SET free = 100, frozen = 0')
  console.log('  result:', (await pay.run({ cents: 30, ...order })).status)
}
await run('A wallet of 100 pays 30 for a seat:', {})
await run('\nThe seat is sold out:', { isSoldOut: true })
await run('\nEmpty rollback: the try times out, and the cancel releases what was never frozen:', {
  isDelayed: true,
})
console.log(
  'Hanging: if the wallet had ignored that cancel, the delayed try would never be released:',
)
await sql('UPDATE wallet SET free = 100, frozen = 0')
await delayedTry()
isGuarded = true
await run('\nThe same timeout with a participant:', { isDelayed: true })
await delayedTry()
console.log(
  '\nNotice: the participant skips a cancel that has no try, remembers it, and refuses the try that follows.',
)
await node.stop()
await closeDatabase()
