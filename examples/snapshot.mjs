/** Chandy-Lamport snapshot: three accounts pass money around, and every snapshot finds all of it. */
import { holdfast } from 'holdfast'
import { distributedSnapshot } from 'holdfast/coordination'
import { otherwise } from './engine.mjs'

const members = ['ann', 'bob', 'cyd'] // in real life, three processes
const accounts = members.map((process, index) => {
  const node = holdfast({ namespace: 'examples', process, otherwise })
  let balance = 0
  const money = distributedSnapshot(node, 'money', {
    members,
    record: () => balance,
    receive(cents) {
      if (cents > 1) money.send(members[(index + 1) % 3], cents - 1) // keeps a cent, passes the rest on
      balance += 1
    },
  })
  return { node, money, balance: () => balance }
})
await Promise.all(accounts.map(({ node }) => node.start()))

const [{ money }] = accounts
console.log('300 cents circulate between three accounts, while snapshots are taken.')
money.send('bob', 300)
const counted = accounts.reduce((sum, { balance }) => sum + balance(), 0)
console.log('Adding up the balances alone, while the first transfer is in flight:', counted)
const totals = new Set()
let cut
do {
  cut = await money.take({ timeoutMs: 30_000 })
  const parts = [...cut.states.values(), ...cut.inFlight.map(({ message }) => message)]
  totals.add(parts.reduce((sum, cents) => sum + cents))
} while (cut.inFlight.length > 0) // a stable property: once nothing is in flight, nothing ever will be
console.log('Balances plus messages in flight, in every snapshot:', ...totals)
console.log('The last snapshot has nothing in flight:', Object.fromEntries(cut.states))
await Promise.all(accounts.map(({ node }) => node.stop()))
console.log(
  '\nNotice: no account paused. A snapshot adds up because it also records the messages between the accounts.',
)
