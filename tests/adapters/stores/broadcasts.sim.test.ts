import { expect, it } from 'vitest'
import { createChannel } from '../../../src/adapters/stores/socket-io/channel.ts'
import { OutcomeUnknownError } from '../../../src/core/errors/errors.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../src/testing/with-node.ts'

/** A call of the engine takes effect, but loses its reply while `losesReply` returns true. */
async function joinChannel(node) {
  const server = { heard: [], events: [], losesReply: () => false }
  const records = await node.port('records')
  const lossy =
    (method) =>
    async (...values) => {
      const result = await records[method](...values)
      if (server.losesReply()) throw new OutcomeUnknownError('the reply was lost')
      return result
    }
  const port = async () => ({ ...records, put: lossy('put'), list: lossy('list') })
  const observer = { event: (name) => server.events.push(name) }
  const channel = createChannel({ ...node, port, observer }, 'chat')
  const receive = ({ data }) => data === undefined || server.heard.push(data)
  channel.subscribe('/', { receive, close() {} })
  const send = (data) => channel.publish({ nsp: '/', data })
  send(undefined)
  await sleep(node.runtime.timers, 500)
  return Object.assign(server, { channel, send, stop: channel.stop })
}

const withServers = (body) =>
  withNode(async ({ node }) => {
    const [sender, receiver] = [await joinChannel(node), await joinChannel(node)]
    await body({ node, sender, receiver, pass: (ms) => sleep(node.runtime.timers, ms) })
    await Promise.all([sender.stop(), receiver.stop()])
  })

it(
  'delivers once and in order although replies are lost',
  withServers(async ({ node, sender, receiver, pass }) => {
    for (const server of [sender, receiver]) {
      let calls = 0
      server.losesReply = () => calls++ % 7 === 0
    }
    const values = [...Array(100).keys()]
    for (const value of values) {
      sender.send(value)
      await pass(20)
    }
    await sender.stop()
    const newcomer = await joinChannel(node)
    await pass(3_000)
    expect(receiver.heard).toEqual(values)
    expect(newcomer.heard).toEqual([])
    expect(sender.events).toContain('backgroundFailed')
    await newcomer.stop()
  }),
)

it(
  'catches up after a short outage, and reports what a long one loses',
  withServers(async ({ sender, receiver, pass }) => {
    for (const outageMs of [50_000, 70_000]) {
      expect(receiver.events).not.toContain('broadcastsMissed')
      receiver.losesReply = () => true
      sender.send(outageMs)
      await pass(outageMs)
      sender.send('after')
      receiver.losesReply = () => false
      await pass(3_000)
    }
    expect(receiver.heard).toEqual([50_000, 'after', 'after'])
    expect(receiver.events).toContain('broadcastsMissed')
  }),
)

it(
  'reports a message that cannot be sent, and sends the next',
  withServers(async ({ sender, receiver, pass }) => {
    for (const value of ['x'.repeat(32_000_000), 1n, 'next']) sender.send(value)
    await pass(1_000)
    expect(sender.events).toEqual(['broadcastsDropped', 'broadcastsDropped'])
    expect(receiver.heard).toEqual(['next'])
  }),
)

it(
  'delivers messages that are larger than a record',
  withServers(async ({ sender, receiver, pass }) => {
    const values = ['before', '😀"界'.repeat(150_000), 'x'.repeat(700_000), 'after']
    for (const value of values) sender.send(value)
    await pass(1_000)
    expect(receiver.heard).toEqual(values)
  }),
)

it(
  'discovery waits for the replies of live servers, at first and after an outage',
  withServers(async ({ node, sender, receiver, pass }) => {
    receiver.channel.subscribe('/', {
      receive: ({ data }) => data === 'hello' && receiver.send('here'),
      close() {},
    })
    await (await joinChannel(node)).stop()
    await pass(500)
    const discover = sender.channel.discovery(() => sender.send('hello'))
    const replies = () => Promise.race([discover().then(() => sender.heard.length), pass(3_000)])
    expect(await replies()).toBe(1)
    expect(discover()).toBeUndefined()
    sender.losesReply = () => true
    await pass(15_000)
    expect(await replies()).toBeUndefined()
    sender.losesReply = () => false
    expect(await replies()).toBe(2)
  }),
)

it(
  'catchUp resolves after the messages that another server had queued',
  withServers(async ({ sender, receiver }) => {
    sender.send('queued')
    await receiver.channel.catchUp()
    expect(receiver.heard).toEqual(['queued'])
  }),
)

it(
  'a server receives every message that is sent after its start',
  withServers(async ({ node, sender, pass }) => {
    const records = await node.port('records')
    const list = (...values) => pass(1_000).then(() => records.list(...values))
    const late = await joinChannel({ ...node, port: async () => ({ ...records, list }) })
    await late.channel.start()
    sender.send('first')
    await pass(5_000)
    expect(late.heard).toEqual(['first'])
    await late.stop()
  }),
)
