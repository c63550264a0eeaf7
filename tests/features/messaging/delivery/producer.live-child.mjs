// A producer that dies with three transactional messages unanswered: one committed, one rolled back, and one whose
// transaction is open. It runs the built package, as a user's process would.
import { writeSync } from 'node:fs'
import { queue, transactionalMessage } from 'holdfast/messaging'
import { connect } from './brokers.mjs'

const { address, life } = JSON.parse(process.argv[2])
const { node, tx, ask } = await connect(address)
const paid = transactionalMessage(node, 'paid', { to: queue(node, 'orders'), timeoutMs: 2_000 })
await node.start()

for (const end of ['commit', 'rollback', 'open']) {
  const id = `${end}-${life}`
  const message = await new Promise((resolve, reject) => {
    const neverResponds = (half) => new Promise(() => resolve(half))
    paid.send(id, neverResponds, { id }).catch(reject)
  })
  writeSync(1, '.') // one more half message is stored
  await ask('begin')
  await ask(`insert into payment values ('${id}')`)
  try {
    await message.commit(tx)
  } catch (error) {
    if (error.code !== 'deadline-exceeded') throw error
    break // on a busy machine the check-back can come first
  }
  if (end !== 'open') await ask(end)
}
process.kill(process.pid, 'SIGKILL')
