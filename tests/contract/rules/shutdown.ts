/**
 * Rule 2. `stop({ drainMs })` waits for running user code, keeps what protects it until then, sends what is owed, and leaves
 * nothing that others must wait out.
 */
import { counter, lock } from '../../../src/api/coordination.ts'
import { check, eventually, names, pause, succeeds, watch } from '../harness/checks.ts'
import type { Rule } from '../harness/plan.ts'

const graceful = { drainMs: 120_000 }

/** What running code typically does next. The node has not seen these names before. */
const useOtherFeatures = ({ node }, key) =>
  lock(node, 'nested', { ttlMs: 60_000 }).run(key, () => counter(node, 'nested').add(key, 1))

export const shutdown: Rule = {
  name: 'shutdown',
  cases: {
    drain: {
      applies: (probe) => probe.callback,
      onEveryEngine: true,
      async run(scene) {
        const { keys } = scene.probe
        const leaving = await scene.start()
        let nested: Promise<unknown> | undefined
        const proceed = scene.block('first', () => (nested = useOtherFeatures(leaving, 'a')))
        const first = leaving.run('first')
        watch(first)
        const call = await scene.entered('first')
        const staying = await scene.start()
        const stop = watch(leaving.node.stop(graceful))
        if (keys === 'exclusive') watch(staying.run('first', 'second'))
        await pause(400)
        check(scene.callsOf('second').length === 0, 'another process entered beside running code')
        check(!stop.isSettled, 'stop() did not wait for running code')
        check(!call.signal?.aborted, 'running code was aborted before drainMs')
        proceed()
        await eventually(() => stop.isSettled, 'stop() went on waiting after the code had ended')
        await succeeds(nested, 'a call from running code')
        await succeeds(first, 'the drained operation')
        if (keys === 'exclusive') await scene.entered('second')
        await staying.complete('other')
        check(scene.callsOf('first').length === 1, 'drained work ran again')
      },
    },
    busy: {
      applies: (probe) => probe.callback,
      async run(scene) {
        const own = await scene.warm()
        const refused = []
        scene.behave = async ({ id }) => {
          await pause(20 * (1 + (scene.calls.length % 3)))
          await useOtherFeatures(own, id).catch((error) => refused.push(error))
        }
        const callers = names('caller', Math.min(4, scene.probe.callers ?? 4)).map(async (name) => {
          for (let round = 0; !own.node.signal.aborted; round += 1) {
            await Promise.allSettled([own.run(`${name}-${round}`), pause(40)])
          }
        })
        await scene.entered('caller-0-1')
        await succeeds(own.node.stop(graceful), 'stop() under constant calls')
        check(
          scene.calls.every((call) => call.hasEnded),
          'code was running after stop()',
        )
        check(
          refused.length === 0,
          `a call from running code failed: ${refused[0]?.message}`,
          refused[0],
        )
        await succeeds(Promise.all(callers), 'a call during the shutdown')
      },
    },
    stuck: {
      applies: (probe) => probe.callback,
      async run(scene) {
        const leaving = await scene.start()
        scene.block('first')
        watch(leaving.run('first'))
        const call = await scene.entered('first')
        scene.behave = () => {}
        await succeeds(leaving.node.stop({ drainMs: 200 }), 'stop() with code that never ends')
        check(call.signal?.aborted !== false, 'the signal did not abort after drainMs')
        const staying = await scene.start()
        await staying.complete(scene.probe.keys ? 'first' : 'second', 'second')
      },
    },
    'in flight': {
      onEveryEngine: true,
      async run(scene) {
        const own = await scene.warm()
        own.link.delay(30)
        const call = watch(own.run('late'))
        await pause(20)
        await succeeds(own.node.stop(graceful), 'stop()')
        await eventually(() => call.isSettled, 'a call never ended')
        const isKnown = !call.hasFailed || call.error.outcome === 'not-applied'
        check(isKnown, `stop() cut off a request: ${call.error?.message}`, call.error)
        check(
          !call.hasFailed || scene.callsOf('late').length === 0,
          'a call ran, and said not-applied',
        )
        if (scene.probe.keys) await (await scene.start()).complete('late', 'next')
      },
    },
  },
}
