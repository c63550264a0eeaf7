/** Works through a backlog. Its handlers wait at first, so that it reads as far ahead as it will. */
import { setTimeout as sleep } from 'node:timers/promises'
import { queue, topic } from 'holdfast/messaging'
import { connect } from './brokers.mjs'

const { address, kind, count } = JSON.parse(process.argv[2])
const { node, close } = await connect(address)
const groups = ['index', 'archive', 'mail']
const wanted = kind === 'topic' ? groups.length * count : count
const handled = new Set()
const held = sleep(5_000)
let finish
const finished = new Promise((resolve) => {
  finish = resolve
})

async function handle(group, payloads) {
  await held
  for (const { number } of payloads) handled.add(`${group} ${number}`)
  if (handled.size === wanted) finish()
}

if (kind === 'topic') {
  for (const group of groups) {
    topic(node, 'documents')
      .group(group)
      .consume((payload) => handle(group, [payload]))
  }
} else {
  const documents = queue(node, 'documents')
  documents.consume((payload) => handle('', [payload]), { prefetch: 5_000 })
  documents.consumeAll(
    (batch) =>
      handle(
        '',
        batch.map(({ payload }) => payload),
      ),
    { batchMax: 5_000 },
  )
}
await node.start()
await finished
await close()
process.stdout.write(
  `${address.broker} ${kind}: ${Math.round(process.resourceUsage().maxRSS / 1_024)} MB resident\n`,
)
