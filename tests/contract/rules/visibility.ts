/**
 * Rule 8. Work that makes no progress raises an event that names the cause. Nothing is called healthy or empty without having
 * been read.
 */
import { inspect } from 'node:util'
import { check, eventually, pause, watch } from '../harness/checks.ts'
import type { Rule } from '../harness/plan.ts'

export const visibility: Rule = {
  name: 'visibility',
  otherwise: 'It has no background work, and reports no stored state.',
  cases: {
    'failing callback': {
      applies: (probe) => probe.callback,
      async run(scene) {
        const cause = 'the ledger is closed'
        const own = await scene.start()
        scene.behave = () => {
          throw new Error(cause)
        }
        const call = watch(own.run('bad'))
        const reports = () =>
          inspect([call.error, own.events.filter((event) => event.isProblem)], { depth: 6 })
        await eventually(
          () => reports().includes(cause),
          'neither an error nor a warning names the cause',
        )
      },
    },
    outage: {
      applies: (probe) => probe.hasBackgroundWork,
      onEveryEngine: true,
      async run(scene) {
        const { link, events } = await scene.warm()
        await pause(200)
        events.length = 0
        // A refused connection is easy to notice, so one engine goes silent instead.
        link[scene.engine === 'postgres' ? 'hold' : 'cut']()
        await eventually(
          () => events.some(({ isProblem, fields }) => isProblem && fields.task),
          'no warning names the stalled task',
          45_000,
        )
        events.length = 0
        link.heal()
        await eventually(
          () => events.some((event) => event.isRecovery),
          'no recovery was reported',
          45_000,
        )
      },
    },
    unread: {
      applies: (probe) => probe.reads,
      async run(scene) {
        const own = await scene.warm()
        own.link.cut()
        const reads = Object.entries(scene.probe.reads).map(async ([name, read]) => {
          const call = watch(read(own.feature, 'warm'))
          await eventually(() => call.isSettled, `${name} hangs without a server`, 45_000)
          check(call.hasFailed, `${name} answered without a server: ${inspect(call.value)}`)
          check(
            ['not-applied', 'unknown'].includes(call.error.outcome),
            `${name} ended with: ${call.error.message}`,
            call.error,
          )
        })
        await Promise.all(reads)
      },
    },
  },
}
