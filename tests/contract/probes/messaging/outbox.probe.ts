import { inbox, outbox, queue, topic } from '../../../../src/api/messaging.ts'
import { cutter } from '../../../../src/api/testing/engines.ts'
import { remoteBranch } from '../../../../src/api/transactions.ts'
import { holdfast } from '../../../../src/index.ts'
import { check, eventually, names } from '../../harness/checks.ts'
import { drivers, serverUrl } from '../../harness/servers.ts'
import { probe } from '../../probe.ts'
import { callFromDrainedStep, databaseOf, firstDeadLetter } from '../transactions/application.ts'

const send = (setup, { events, to }, id, key) =>
  databaseOf(setup).transaction((tx) => events.send(tx, to, { id }, { id, key }))

export const probes = [
  probe({
    name: 'the outbox',
    covers: ['outbox'],
    engines: ['postgres', 'mysql'],
    callback: 'worker',
    keys: 'repeatable',
    hasBackgroundWork: true,
    define({ node, version, callback }) {
      const to = remoteBranch(async ({ input }, { signal }) => {
        await callback(input.id, signal)
        return { status: 'done' }
      })
      return { to, events: outbox(node, 'events', { to, everyMs: version - 1 }) }
    },
    run: (feature, { key, id }, setup) => send(setup, feature, id, key),
    waits: {
      'deadLetters: signal': ({ events }, key, limit) => firstDeadLetter(events, key, limit),
    },
    reads: { deadLetters: ({ events }) => firstDeadLetter(events) },
    cases: {
      'shutdown/from a step': callFromDrainedStep,
      async 'order/one transaction'(scene) {
        const own = await scene.start()
        const { events, to } = own.feature
        const ids = names('message', 20)
        await databaseOf(own).transaction((tx) =>
          Promise.all(ids.map((id) => events.send(tx, to, { id }, { key: 'key' }))),
        )
        await scene.entered(ids.at(-1))
        const sent = scene.calls.map(({ id }) => id)
        check(sent.join() === ids.join(), `sent as ${sent}`)
      },
      async 'isolation/silent broker'(scene) {
        const broker = await cutter(await serverUrl('redis'))
        scene.defer(broker.close)
        const setup = { scene, url: scene.url }
        const failures = []
        const node = holdfast({
          namespace: scene.namespace,
          queues: drivers.redis(broker.url),
          otherwise: databaseOf(setup),
          singleton: false,
          observe: [
            { event: (name, fields) => fields?.outbox && fields.error && failures.push(name) },
          ],
        })
        scene.defer(() => node.stop({ drainMs: 0 }))
        scene.defer(broker.heal)
        const [events, mails, audit] = [
          outbox(node, 'events'),
          queue(node, 'mails'),
          topic(node, 'audit', { partitions: 1 }),
        ]
        const arrived = []
        audit.group('log').consume(({ id }) => void arrived.push(id), { concurrency: 1 })
        await node.start()
        await mails.send({})
        broker.hold()
        await databaseOf(setup).transaction(async (tx) => {
          await events.send(tx, mails, {})
          await events.send(tx, audit, { id: 'first' })
        })
        await eventually(() => arrived.includes('first'), 'nothing was relayed')
        await send(setup, { events, to: audit }, 'second', 'key')
        await eventually(() => arrived.includes('second'), 'the relay has stalled')
        check(failures.length === 0, 'a message waited until the broker had timed out')
      },
    },
  }),
  probe({
    name: 'inbox',
    covers: ['inbox'],
    engines: ['postgres', 'mysql'],
    define: ({ node, version }) => inbox(node, 'billing', { retainMs: 600_000 * version }),
    run: (billed, { id }, setup) =>
      databaseOf(setup).transaction(async (tx) => {
        check(await billed.first(tx, id), 'a new id is not the first')
        check(!(await billed.first(tx, id)), 'a repeated id is the first')
      }),
    cases: {
      async 'visibility/cleanup'(scene) {
        const { node, link, events } = await scene.define()
        inbox(node, 'brief', { retainMs: 60_000 })
        await node.start()
        link.cut()
        await eventually(
          () => events.some(({ name }) => name === 'inboxNotForgotten'),
          'no warning names the stalled cleanup',
          45_000,
        )
      },
    },
  }),
]
