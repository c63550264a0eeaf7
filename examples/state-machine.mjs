/** Raft: three members apply the same commands, and elect a new leader when theirs stops. */
import { holdfast, refuse } from 'holdfast'
import { raft, stateMachine } from 'holdfast/coordination'
import { otherwise, temporaryFolder } from './engine.mjs'

const names = ['shop-1', 'shop-2', 'shop-3'] // in real life, each on a machine of its own
const protocol = raft({ members: ['shop-1'], folder: temporaryFolder(), timeoutMs: 60_000 })
const nodes = names.map((process) => holdfast({ namespace: 'examples', process, otherwise }))
const [first, second, third] = nodes.map((node) =>
  stateMachine(node, 'tickets', {
    protocol,
    initial: { left: 500 },
    apply(state, sold) {
      if (sold > state.left) return refuse('sold out')
      state.left -= sold
      return state.left
    },
  }),
)
await Promise.all(nodes.map((node) => node.start()))

console.log(
  'shop-1 founds the group and leads it. It sells 2 of 500 tickets. Left:',
  await first.run(2, { id: 'order-1' }),
)
await first.changeMembers(names)
console.log(
  'Two members join. The same order id, repeated at shop-2. Left:',
  await second.run(2, { id: 'order-1' }),
)
console.log(
  'An order for 499 at shop-3:',
  await third.run(499, { id: 'order-2' }).catch((error) => error.message),
)

await first.stop()
console.log('shop-1 stops. The other two are a majority, and shop-2 sells 8.')
await second.run(8, { id: 'order-3' })
console.log('Left, as shop-3 reads it:', await third.read((state) => state.left))
await Promise.all(nodes.map((node) => node.stop()))
console.log(
  '\nNotice: a command counts once a majority has stored it, so losing one member of three loses nothing.',
)
