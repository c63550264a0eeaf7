/**
 * An account that pays the others without pause, and takes part in snapshots.
 */
import { distributedSnapshot } from 'holdfast/coordination'
import { members, name, node, serve } from './member.mjs'

let balance = 1_000
const money = distributedSnapshot(node, 'money', {
  members,
  receive(cents) {
    balance += cents
  },
  record: () => balance,
  restore(recorded) {
    balance = recorded
  },
})
await serve({
  take: (timeoutMs) => money.take({ timeoutMs }),
  restore: (cut) => money.restore(cut, { timeoutMs: 100_000 }),
})
setInterval(() => {
  for (const other of members) {
    if (other === name || balance === 0) continue
    money.send(other, 1)
    balance -= 1
  }
}, 5)
