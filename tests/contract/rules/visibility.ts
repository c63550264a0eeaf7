/**
 * Rule 8. Work that makes no progress raises an event that names the cause. Nothing is called healthy or empty without having
 * been read.
 */
import { inspect } from 'node:util'
import { check, eventually, gate, pause, succeeds, watch, within } from '../harness/checks.ts'
import { meter } from '../harness/meter.ts'
import type { Rule } from '../harness/plan.ts'
import type { Process } from '../harness/scene.ts'
import type { SimulatedScene } from '../harness/simulated-scene.ts'

const requestsOfStartMax = 16

/**
 * The server falls silent for eight seconds at one request of a start, and then at the next. What is sent once `start()` has
 * resolved must arrive.
 * @param listen may define more in the starting process. It returns whether an operation has arrived.
 */
export async function checkLateStart(
  scene: SimulatedScene,
  listen: (late: Process, round: number) => (id: string) => boolean,
) {
  const sender = await scene.define()
  await sender.run('early')
  for (let round = 0; round < requestsOfStartMax; round += 1) {
    const late = await scene.define()
    const hasArrived = listen(late, round)
    late.link.holdAfter(round, 8_000)
    const start = watch(late.node.start())
    await eventually(() => start.isSettled, 'start() did not end', 60_000)
    const id = `after-${round}`
    await succeeds(sender.run(id), 'an operation after the start')
    await eventually(
      () => start.hasFailed || hasArrived(id),
      `what was sent after start() never arrived, if its request ${round} was late`,
      120_000,
    )
    await late.node.stop()
  }
}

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
    'late start': {
      applies: (probe) => probe.excess === 'stored',
      isSimulated: true,
      run: (scene) => checkLateStart(scene, () => (id) => scene.callsOf(id).length > 0),
    },
    'late subscription': {
      applies: (probe) => probe.excess === 'stored' || (probe.register && probe.hasBackgroundWork),
      async run(scene) {
        const { excess, register } = scene.probe
        const network = await meter(scene)
        const confirmation = gate()
        scene.defer(confirmation.open)
        let isHeld = false
        network.holdBack = (request) => {
          if (!/\b(LISTEN|[PS]?SUBSCRIBE)\b/i.test(request.toString())) return
          isHeld = true
          return confirmation.opened
        }
        const [sender, late] = [await scene.define(), await scene.define({ url: network.url })]
        const start = watch(late.node.start())
        await eventually(() => isHeld || start.isSettled, 'start() did not end', 60_000)
        // The process reads what there is, and misses the notification of what comes next.
        await within(500, () => start.isSettled)
        await pause(200)
        if (!excess) await sender.node.start()
        await succeeds(
          excess ? sender.run('missed') : register.write(sender.feature, 'key', 7),
          'a write',
        )
        confirmation.open()
        await eventually(() => start.isSettled, 'start() did not end', 60_000)
        if (start.hasFailed) return
        await eventually(
          async () =>
            excess
              ? scene.callsOf('missed').length > 0
              : (await register.read(late.feature, 'key')) === 7,
          'a write before the subscription was confirmed stayed unseen',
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
