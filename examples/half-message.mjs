/** Half message: the sender crashes between its write and its message, and a check-back settles what to send. (simulated) */
import { queue, transactionalMessage } from 'holdfast/messaging'
import { sleep } from 'holdfast/runtime'
import { inVirtualTime } from 'holdfast/testing'

const id = 'order-7'

/** `send(features, work)` runs in a process that is killed inside `work`. */
async function crashWhile(title, { isPaid }, send) {
  console.log(title)
  await inVirtualTime(async (world, runtime) => {
    const payments = new Set() // stands for a store without SQL transactions
    function checkBack(message) {
      const answer = payments.has(message.id) ? 'commit' : 'rollback'
      console.log(`  Another process checks back in the store: ${answer}`)
      return answer
    }
    function define(node) {
      const orders = queue(node, 'orders')
      return { orders, paid: transactionalMessage(node, 'order-paid', { to: orders, checkBack }) }
    }
    const node = world.node(runtime, { observe: [] })
    const delivered = []
    define(node).orders.consume((order) => void delivered.push(order), { concurrency: 1 })
    await node.start()

    const sender = world.machine('shop').process('sender', (own) =>
      send(define(world.node(own, { observe: [] })), async () => {
        if (isPaid) payments.add(id)
        sender.kill()
        await new Promise(() => {})
      }),
    )
    await sleep(runtime.timers, 120_000)
    console.log(`  Payments stored: ${payments.size}. Messages delivered: ${delivered.length}.`)
    await node.stop()
  })
}

async function writeThenSend({ orders }, work) {
  await work()
  await orders.send(id)
}
const halfMessage = ({ paid }, work) => paid.send(id, work, { id })

await crashWhile(
  'Write, then send. The sender crashes after the write:',
  { isPaid: true },
  writeThenSend,
)
await crashWhile(
  'A half message first. The sender crashes after the write:',
  { isPaid: true },
  halfMessage,
)
await crashWhile(
  'A half message first. The sender crashes before the write:',
  { isPaid: false },
  halfMessage,
)
console.log(
  '\nNotice: the half message is stored before the write and hidden from consumers, so a crash leaves something to check.',
)
