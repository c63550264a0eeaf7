/**
 * Rule 4. A failure of one key, server, destination or callback does not stop the others, and no caller starves.
 */
import { check, eventually, names, pause, watch, within } from '../harness/checks.ts'
import type { Rule } from '../harness/plan.ts'

const completeOthers = (own) =>
  Promise.all(
    names('good', Math.min(8, own.scene.probe.callers ?? 8)).map((key) => own.complete(key)),
  )

export const isolation: Rule = {
  name: 'isolation',
  cases: {
    'failing key': {
      applies: (probe) => probe.callback,
      async run(scene) {
        const own = await scene.start()
        scene.behave = ({ id }) => {
          if (id === 'bad') throw new Error('this key always fails')
        }
        watch(own.run('bad'))
        await scene.entered('bad')
        await completeOthers(own)
      },
    },
    'hanging key': {
      applies: (probe) => probe.callback,
      async run(scene) {
        const { keys, callers = 40 } = scene.probe
        const own = await scene.start()
        scene.block('bad')
        watch(own.run('bad'))
        await scene.entered('bad')
        // What queues behind it must not take the slots of other keys.
        if (keys === 'exclusive') for (const id of names('bad', callers)) watch(own.run('bad', id))
        await completeOthers(own)
      },
    },
    crowd: {
      async run(scene) {
        const { keys, callers = 40 } = scene.probe
        const both = [await scene.start(), await scene.start()]
        await Promise.all(
          names('caller', callers).map((id, at) =>
            both[at % 2].complete(keys && at > 3 ? 'hot' : id, id),
          ),
        )
      },
    },
    starvation: {
      applies: (probe) => probe.keys === 'exclusive' && probe.callback === 'caller',
      async run(scene) {
        const near = await scene.warm()
        const far = await scene.start()
        await far.complete('far')
        // The distant process loses every race for a free key. With a fixed latency, it would win some by luck.
        scene.behave = async ({ process }) => {
          far.link.heal()
          if (process === far) return
          await pause(40)
          far.link.hold('requests')
          await pause(60)
          const turn = scene.calls.length
          void within(300, () => scene.calls.length > turn).then(
            (isTaken) => isTaken || far.link.heal(),
          )
        }
        const repeat = async (own, name, times) => {
          for (const id of names(name, times)) await own.run('hot', id)
        }
        for (const name of names('near', 3)) watch(repeat(near, name, 200))
        await scene.entered('near-0-0')
        // One turn can be luck.
        const turns = watch(repeat(far, 'far', 8))
        await eventually(
          () => turns.isSettled || scene.calls.length > 100,
          'nobody got the key',
          60_000,
        )
        check(
          turns.isSettled && !turns.hasFailed,
          'a distant process got under 8 of 100 turns',
          turns.error,
        )
      },
    },
  },
}
