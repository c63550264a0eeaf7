/**
 * Rule 3. `waitMs`, `timeoutMs` and `signal` end a call on time, also if the server is silent. No hidden limit ends it earlier.
 */
import { setImmediate, setTimeout } from 'node:timers/promises'
import { check, collectGarbage, pause, succeeds, watch, within } from '../harness/checks.ts'
import type { Rule } from '../harness/plan.ts'
import type { Process } from '../harness/scene.ts'

const limitMs = 200
/** Below the shortest timeout of a driver, which would otherwise end the call. */
const slackMs = 1_200
/** Above the longest. */
const silenceMs = 12_000

const waitsOf = (probe, pattern = /./) =>
  Object.entries(probe.waits ?? {}).filter(([name]) => pattern.test(name))

function begin(own: Process, [name, call], ms: number) {
  const option = name.split(': ')[1]
  const limit = { [option]: option === 'signal' ? AbortSignal.timeout(ms) : ms }
  return (async () => call(own.feature, 'warm', limit, own))()
}

async function checkOnTime(own: Process, meanwhile = () => {}) {
  own.link.hold()
  const calls = waitsOf(own.scene.probe).map((wait) => [wait[0], watch(begin(own, wait, limitMs))])
  const late = () => calls.filter(([, call]) => !call.isSettled).map(([name]) => name)
  await setImmediate().then(meanwhile)
  await within(limitMs + slackMs, () => late().length === 0)
  check(late().length === 0, `still waiting for a silent server: ${late().join(', ')}`)
  for (const [name, { hasFailed, error }] of calls) {
    const hasOutcome = !hasFailed || ['not-applied', 'unknown'].includes(error.outcome)
    check(hasOutcome, `${name} ended with: ${error?.message}`, error)
  }
  own.link.heal()
}

export const deadlines: Rule = {
  name: 'deadlines',
  cases: {
    silent: {
      applies: (probe) => probe.waits,
      onEveryEngine: true,
      async run(scene) {
        const own = await scene.warm()
        await checkOnTime(own)
        // The abandoned requests arrive now, and must not keep the key.
        await pause(200)
        await (await scene.start()).complete(scene.probe.keys ? 'warm' : 'next', 'next')
      },
    },
    'first call': {
      applies: (probe) => probe.waits,
      // Node collects an `AbortSignal.timeout()` that nothing refers to, and it then never aborts.
      run: async (scene) => checkOnTime(await scene.define(), collectGarbage),
    },
    'long limit': {
      applies: (probe) => waitsOf(probe, /Ms$/).length > 0,
      onEveryEngine: true,
      async run(scene) {
        const own = await scene.warm()
        own.link.hold()
        const calls = waitsOf(scene.probe, /Ms$/).map((wait) =>
          succeeds(begin(own, wait, 120_000), `${wait[0]}, with time left,`, 60_000),
        )
        await Promise.all([...calls, setTimeout(silenceMs).then(own.link.heal)])
      },
    },
    stop: {
      async run(scene) {
        const own = await scene.warm()
        own.link.hold()
        const call = watch(own.run('late'))
        await pause(40)
        await succeeds(own.node.stop({ drainMs: limitMs }), 'stop() with a silent server', 8_000)
        own.link.cut()
        check(await within(silenceMs, () => call.isSettled), 'a call never ended after stop()')
      },
    },
  },
}
