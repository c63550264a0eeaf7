import { findTransactions, saga } from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/index.ts'
import { check, eventually, watch } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import { costOfWaiting, perTenant } from '../jobs/shared.ts'
import { callFromDrainedStep, cancelFromAnotherRequest, handOverStuckWork } from './application.ts'
import { begin, cancelInOrder, commit, durable, inVersions, timeoutMs } from './durable.ts'

const retryOf = ({ tuning: { retries } }) =>
  retries && {
    retry: { attemptsMax: retries.attemptsMax, baseMs: 2_000, capMs: retries.backoff.capMs },
  }

const define = ({ node, scene, version, callback, observe }) =>
  inVersions(version, (options) => {
    const orders = saga(node, 'order', options)
    if (options.version === 2)
      orders.step('check', { run: ({ id }) => observe(id), compensate() {} })
    return orders.step('pay', {
      run: ({ id }, { signal }) => callback(id, signal),
      timeoutMs,
      ...retryOf(scene),
    })
  })

export const unprobed = {
  decisionRunnerOf: 'It runs sagas, TCC, commits, webhooks and check-backs, which have probes.',
}

export const probes = [
  probe({
    ...durable,
    name: 'sagas',
    covers: ['saga', 'findTransactions'],
    isSimulated: true,
    excess: 'stored',
    takesPadding: true,
    define,
    run: begin,
    simulatedCases: costOfWaiting((orders, id) => commit(orders, { id })),
    cases: {
      'order/cancel': cancelInOrder,
      'context/cancel': cancelFromAnotherRequest,
      'shutdown/from a step': callFromDrainedStep,
      'shutdown/handover': handOverStuckWork,
      async 'deadlines/timeoutMs'(scene) {
        const { node, link, callback } = await scene.warm()
        scene.block('slow')
        await saga(node, 'limited', { ttlMs: 60_000 })
          .step('pay', { run: (_, { signal }) => callback('slow', signal), timeoutMs: 200 })
          .begin({})
        link.hold()
        const { signal } = await scene.entered('slow')
        await eventually(() => signal.aborted, 'a step outlived its timeoutMs', 1_400)
      },
      async 'visibility/findTransactions'(scene) {
        const { node, link } = await scene.warm()
        check((await findTransactions(node, 'warm')).length === 1, 'the saga was not found')
        link.cut()
        const call = watch(findTransactions(node, 'warm'))
        await eventually(() => call.isSettled, 'it hangs without a server', 45_000)
        check(call.hasFailed, 'it answered without a server')
      },
    },
  }),
  probe({
    name: 'sagas',
    variant: 'run',
    covers: ['saga'],
    engines: ['redis'],
    callback: 'worker',
    define,
    run: commit,
  }),
  probe({
    name: 'sagas',
    variant: 'compensate',
    isSimulated: true,
    excess: 'stored',
    covers: ['saga'],
    engines: ['redis'],
    callback: 'worker',
    define: ({ node, version, callback, observe }) =>
      inVersions(version, (options) =>
        saga(node, 'order', options)
          .step('stock', {
            run: ({ id }) => observe(id),
            compensate: ({ id }, { signal }) => callback(id, signal),
            timeoutMs,
          })
          .step(`pay-${options.version}`, { run: () => refuse('declined'), pivot: true }),
      ),
    run: begin,
  }),
  probe({
    name: 'sagas',
    variant: 'names',
    covers: [],
    engines: [],
    isSimulated: true,
    excess: 'stored',
    callback: 'worker',
    hasTenants: true,
    define: ({ node, scene, callback }) =>
      perTenant((name) =>
        saga(node, name, { concurrency: 16 }).step('pay', {
          run: ({ id }, { signal }) => callback(id, signal),
          timeoutMs,
          ...retryOf(scene),
        }),
      ),
    run: (sagaOf, operation) => begin(sagaOf(operation.key), operation),
  }),
]
