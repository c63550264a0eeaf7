import { idempotency, participant } from '../../../../src/api/transactions.ts'
import { check, eventually, names, pause, succeeds, time, watch } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import { databaseOf } from './application.ts'

async function execute(charges, id, limit = {}, work = async () => {}) {
  const { status } = await charges.run(id, { id }, work, limit)
  check(status === 'executed', `the call is ${status}`)
}

async function startStuck(scene) {
  const own = await scene.start()
  scene.block('first')
  watch(own.run('first'))
  await scene.entered('first')
  return own
}

export const probes = [
  probe({
    name: 'idempotency',
    covers: ['idempotency'],
    isSimulated: true,
    engines: ['redis', 'postgres', 'mysql'],
    callback: 'caller',
    define: ({ node, version }) => idempotency(node, 'charge', { ttlMs: 120_000 * version }),
    run: (charges, { id }, { callback }) =>
      execute(charges, id, {}, ({ signal }) => callback(id, signal)),
    waits: {
      'run: signal': (charges, _, limit) => execute(charges, 'aborted', limit),
      'run: waitMs': (charges, _, limit) => execute(charges, 'limited', limit),
    },
    simulatedCases: {
      async 'isolation/crowded id'(scene) {
        const own = await scene.start()
        const proceed = scene.block('first')
        watch(own.run('first'))
        await scene.entered('first')
        const retries = names('retry', 20_000).map(() =>
          watch(own.feature.run('first', { id: 'first' }, () => {}, { waitMs: 60_000 })),
        )
        await time.sleep(1_000)
        scene.roundTrips = 0
        await succeeds(own.complete('good'), 'a call with another id', 5_000)
        await time.sleep(3_000)
        check(scene.roundTrips < 200, `the waiters of one id made ${scene.roundTrips} round trips`)
        proceed()
        await eventually(
          () => retries.every(({ value }) => value?.status === 'replayed'),
          'a waiter did not get the response',
        )
      },
    },
    cases: {
      async 'shutdown/handover'(scene) {
        await (await startStuck(scene)).node.stop({ drainMs: 200 })
        await execute((await scene.start()).feature, 'first')
      },
      async 'shutdown/waiter'(scene) {
        await startStuck(scene)
        const { node, feature } = await scene.start()
        const call = watch(execute(feature, 'first', { waitMs: 120_000 }))
        await pause(100)
        await succeeds(node.stop({ drainMs: 120_000 }), 'stop() with a waiting call')
        await eventually(() => call.error?.outcome === 'not-applied', 'the wait did not end')
      },
      async 'deadlines/silent after the work'(scene) {
        const { link, feature } = await scene.warm()
        const caller = new AbortController()
        const call = watch(
          execute(feature, 'left', { signal: caller.signal }, async () => {
            link.hold()
            caller.abort()
          }),
        )
        await eventually(() => caller.signal.aborted, 'the work did not run')
        await eventually(() => call.error?.outcome === 'unknown', 'the call did not leave', 2_400)
        link.heal()
        const { status } = await feature.run('left', { id: 'left' }, async () => {}, {
          waitMs: 20_000,
        })
        check(status === 'replayed', 'the response was not stored behind the caller')
      },
      async 'deadlines/late claim'(scene) {
        const { link, feature } = await scene.warm()
        link.hold()
        const call = watch(execute(feature, 'left', { signal: AbortSignal.timeout(200) }))
        await eventually(() => call.hasFailed, 'the call did not leave', 1_400)
        link.heal()
        await succeeds(execute(feature, 'left', { waitMs: 60_000 }), 'the retry')
      },
    },
  }),
  probe({
    name: 'participants',
    covers: ['participant'],
    engines: ['postgres'],
    callback: 'caller',
    define: (setup) =>
      participant(setup.node, 'stock', {
        database: databaseOf(setup),
        retainMs: 600_000 * setup.version,
      }),
    run: (stock, { id }, setup) =>
      databaseOf(setup).transaction(async (tx) => {
        // A participant needs only `tx`, so it is the application that stops calling it.
        stock.signal.throwIfAborted()
        await stock.apply(tx, id, () => setup.callback(id))
      }),
  }),
]
