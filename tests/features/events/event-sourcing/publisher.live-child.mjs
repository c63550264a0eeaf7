// A process that publishes, and is killed after it has sent a page but before it moves its checkpoint.
import { writeSync } from 'node:fs'
import { aggregate } from '../../../../dist/api/data.js'
import { mysql } from '../../../../dist/api/drivers/mysql.js'
import { topic } from '../../../../dist/api/messaging.js'
import { holdfast } from '../../../../dist/index.js'

const node = holdfast({ namespace: 'killed', otherwise: mysql(process.argv[2]), observe: [] })
const numbers = topic(node, 'numbers')
const { sendAll } = numbers
numbers.sendAll = async (messages) => {
  await sendAll(messages)
  writeSync(1, 'sent\n')
  process.kill(process.pid, 'SIGKILL')
}
aggregate(node, 'counter', { initial: 0, apply: (_, n) => n }).publish(numbers, { from: 'oldest' })
await node.start()
