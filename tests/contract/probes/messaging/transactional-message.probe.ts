import { queue, transactionalMessage } from '../../../../src/api/messaging.ts'
import { decisions } from '../../../../src/core/primitives/decision/decision.ts'
import { eventually, pause, succeeds, watch } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import {
  callFromDrainedStep,
  databaseOf,
  firstDeadLetter,
  handOverStuckWork,
} from '../transactions/application.ts'

const name = 'transactional messages'
const covers = ['transactionalMessage']
const define = ({ node, version }, options = {}) =>
  transactionalMessage(node, 'paid', {
    to: queue(node, 'orders'),
    timeoutMs: 60_000 * version,
    ...options,
  })

async function sendWhatIsOwed(scene) {
  const leaving = await scene.start()
  const proceed = scene.block('first')
  watch(leaving.run('first'))
  await scene.entered('first')
  const stop = leaving.node.stop({ drainMs: 120_000 })
  await pause(100)
  proceed()
  await succeeds(stop, 'stop()')
  const received = []
  queue((await scene.start()).node, 'orders').consume((order) => void received.push(order), {
    concurrency: 1,
  })
  await eventually(() => received.length > 0, 'the message waits for its check-back')
}

export const probes = [
  probe({
    name,
    covers,
    engines: ['postgres', 'mysql'],
    callback: 'caller',
    hasBackgroundWork: true,
    define,
    run: (paid, { id }, setup) =>
      paid.send(
        { id },
        (message) =>
          databaseOf(setup).transaction((tx) => setup.callback(id).then(() => message.commit(tx))),
        { id },
      ),
    waits: { 'deadLetters: signal': firstDeadLetter },
    reads: { deadLetters: firstDeadLetter },
    cases: { 'shutdown/from a step': callFromDrainedStep, 'shutdown/owed': sendWhatIsOwed },
  }),
  probe({
    name,
    variant: 'work without SQL',
    isSimulated: true,
    covers,
    engines: ['redis'],
    callback: 'caller',
    define: (setup) => define(setup, { checkBack: () => 'unknown' }),
    run: (paid, { id }, { callback }) =>
      paid.send({ id }, ({ signal }) => callback(id, signal), { id }),
    cases: { 'shutdown/owed': sendWhatIsOwed },
  }),
  probe({
    name,
    variant: 'checkBack',
    isSimulated: true,
    excess: 'stored',
    covers,
    engines: ['redis'],
    callback: 'worker',
    callers: 20,
    define: (setup) =>
      define(setup, {
        checkBack: ({ id, signal }) => setup.callback(id, signal).then(() => 'commit'),
      }),
    async run(paid, { id }, { node }) {
      const records = await node.port('records')
      const cause = new Error('the reply was lost')
      // A request makes the check due now, and not after `timeoutMs`.
      async function work() {
        const stored = decisions(node.runtime, records)
        const [{ key }] = await stored.list({ prefix: `checked-message/paid/${id}/`, limit: 1 })
        await stored.request(key, { id: 'check-back', body: null })
        throw cause
      }
      await paid.send({ id }, work, { id }).catch((error) => {
        if (error !== cause && error.cause !== cause) throw error
      })
    },
    cases: { 'shutdown/handover': handOverStuckWork },
  }),
]
