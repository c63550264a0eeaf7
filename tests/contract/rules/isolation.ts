/**
 * Rule 4. A failure of one key, server, destination or callback does not stop the others, and no caller starves.
 */
import {
  check,
  checkRefusals,
  eventually,
  names,
  pause,
  succeeds,
  time,
  watch,
  within,
} from '../harness/checks.ts'
import type { Case, Rule } from '../harness/plan.ts'

const completeOthers = (own) =>
  Promise.all(
    names('good', Math.min(8, own.scene.probe.callers ?? 8)).map((key) => own.complete(key)),
  )

/** Three keys whose callbacks take this long, and which keep getting work, do not delay a fourth. */
const threeBadKeys = (takesMs: number): Case => ({
  applies: (probe) => probe.callback,
  isSimulated: true,
  async run(scene) {
    const { hasTenants, keys } = scene.probe
    const own = await scene.warm()
    scene.behave = ({ id }) => id.startsWith('bad') && time.sleep(takesMs)
    // Otherwise the operations are unrelated, and may rightly take all slots.
    const each = hasTenants || keys === 'exclusive' ? 120 : 1
    for (const round of names('round', each > 1 ? 3 : 1)) {
      for (const key of names('bad', 3))
        for (const id of names(`${key}-${round}`, each)) watch(own.run(key, id))
      await time.sleep(7_000)
      const id = `good-${round}`
      await succeeds(own.complete(hasTenants ? 'good' : id, id), `a healthy key in ${round}`, 2_500)
    }
  },
})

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
    'three silent keys': threeBadKeys(86_400_000),
    'three slow keys': threeBadKeys(12_000),
    'crowded key': {
      // Callbacks without slots never wait.
      applies: (probe) => probe.keys && (probe.excess || !probe.callback),
      isSimulated: true,
      async run(scene) {
        const own = await scene.warm()
        scene.block('hot')
        await scene.probe.exhaust?.(own.feature, 'hot')
        const crowd = names('hot', 20_000).map((id) => watch(own.run('hot', id)))
        await time.sleep(1_000)
        await succeeds(own.complete('good'), 'a call for another key', 5_000)
        checkRefusals(crowd)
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
