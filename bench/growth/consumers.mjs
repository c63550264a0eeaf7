/**
 * Many consumer nodes, each with its own connections: what they cost while idle, for single messages, and for a backlog.
 * All nodes are in one process, so the client's figures are their sum.
 */
import { setTimeout as passMs } from 'node:timers/promises'
import { measure, memory, nodeOn, paced, tally } from './measure.mjs'
import { work } from './work.mjs'

const idleSeconds = 15
const backlog = 20_000

export async function consumers(engine, feature, settings, report) {
  const nodes = [nodeOn(engine)]
  const { send, sendMany } = work[feature](nodes[0])
  const handled = tally()
  const handle = (count, sending) =>
    Promise.all([handled.reached(handled.count() + count), sending()]).then(() => count)
  const workloads = {
    'a second of idling': () => passMs(1_000 * idleSeconds, idleSeconds),
    'one at a time': () => paced(20, 10_000, () => handle(1, send)),
    'a backlog': () => handle(backlog, () => sendMany(backlog)),
  }
  await nodes[0].start()
  for (const count of settings.consumers) {
    while (nodes.length <= count) {
      const node = nodeOn(engine)
      work[feature](node).consume(handled.add, { concurrency: 16 })
      await node.start()
      nodes.push(node)
    }
    await handle(1_000, () => sendMany(1_000))
    await engine.settle()
    await passMs(2_000)
    for (const [operation, run] of Object.entries(workloads)) {
      const cost = await measure(engine, run)
      const connections = await engine.connections?.()
      const row = { feature, engine: engine.name, operation, consumers: count }
      report({ ...row, ...cost, connections, ...(await memory(engine)) })
    }
  }
  await Promise.all(nodes.map((node) => node.stop()))
}
