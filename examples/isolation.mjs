/** Isolation: snapshot isolation allows write skew; two-phase locking, timestamps, optimistic control and serializable MVCC do not. */
import { holdfast, refuse } from 'holdfast'
import {
  mvcc,
  optimistic,
  timestampOrdering,
  transactionalStore,
  twoPhaseLocking,
} from 'holdfast/transactions'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise })
const controls = [
  mvcc({ isolation: 'snapshot' }),
  twoPhaseLocking(),
  timestampOrdering(),
  optimistic(),
  mvcc(),
]

console.log('Two doctors are on call. Each may leave if the other stays, and both ask at once.')
for (const control of controls) {
  const away = transactionalStore(node, control.control, { control })
  const leave = (me, other) =>
    away.run(async (tx) => ((await tx.get(other)) ? refuse('one must stay') : tx.set(me, true)))
  await Promise.allSettled([leave('ada', 'bob'), leave('bob', 'ada')])

  const areAway = await away.run(async (tx) => [await tx.get('ada'), await tx.get('bob')])
  const onCall = areAway.filter((isAway) => !isAway).length
  console.log(`  ${control.control}: ${onCall} on call${onCall === 0 ? ' (WRITE SKEW)' : ''}`)
}
console.log(
  '\nNotice: the transactions write different keys, so only a check of what they read finds the conflict.',
)
await node.stop()
