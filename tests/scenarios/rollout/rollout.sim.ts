/**
 * Rollouts under faults. Two controllers run four releases in turn, of which one is broken and one is cancelled as it goes.
 *
 * The checkers:
 *   broken-promoted  A release that fails every call is never committed.
 *   two-ends         All processes hear the same end.
 *   wrong-split      A rollout that has ended has no canary, and at last the users are with the last committed release.
 *   no-progress      After healing, all rollouts end.
 */

import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import {
  discovery,
  type RolloutOptions,
  registration,
  rollout,
  roundRobin,
} from '../../../src/api/services.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { releaseOf } from '../../../src/features/services/endpoint.ts'
import { healthyPicker } from '../../../src/features/services/health/healthy-picker.ts'
import { releasePicker } from '../../../src/features/services/rollout/release-picker.ts'
import { readSplit } from '../../../src/features/services/rollout/traffic-split.ts'
import type { World } from '../../../src/testing/world.ts'
import { started } from '../outbox/outbox.sim.ts'

const releases = ['good', 'cancelled', 'better', 'broken']
const rules: RolloutOptions = {
  service: 'web',
  percents: [50, 100],
  everyMs: 1_500,
  callsMin: 20,
  healthy: (next, present) => next.errorShare <= present.errorShare + 0.2,
}

export function rolloutScenario(): (world: World) => void {
  return (world) => {
    const ends = new Map<string, string>()
    for (const release of ['first', ...releases]) {
      world.machine('web').process(release, async (runtime) => {
        const node = world.node(runtime, { release })
        registration(node, 'web', { address: `${release}:80`, ttlMs: 600_000 })
        await started(node, runtime)
        await sleep(runtime.timers, 86_400_000)
      })
    }
    world.machine('caller').process('caller', (runtime) => call(world.node(runtime), runtime))

    async function control(node: HoldfastNode): Promise<void> {
      const { random, timers } = node.runtime
      const canary = rollout(node, 'web', rules)
      await node.start()
      for (const release of releases) {
        const { id } = await canary.begin({ release }, { id: release })
        if (release === 'cancelled') {
          await sleep(timers, 4_000 * random.fraction('cancel') ** 3)
          await canary.cancel(id, 'by hand')
        }
        const { status } = await canary.wait(id)
        if ((ends.get(id) ?? status) !== status) world.fail('two-ends', id)
        ends.set(id, status)
        world.reached(status)
        const { split } = await readSplit(await node.port('records'), 'web')
        if (split.canary?.release === release)
          world.fail('wrong-split', `${id} has ended, and is the canary`)
      }
    }
    for (const name of ['a', 'b']) world.process(name, control)

    world.afterHealing('no-progress', async (runtime) => {
      const node = world.node(runtime)
      while (ends.size < releases.length) await sleep(runtime.timers, 1_000)
      if (ends.get('broken') === 'committed') world.fail('broken-promoted', 'it failed every call')
      const { split } = await readSplit(await node.port('records'), 'web')
      if (split.present !== 'better' || split.canary)
        world.fail('wrong-split', JSON.stringify([split, ...ends]))
      await node.stop()
    })
  }
}

async function call(node: HoldfastNode, runtime: Runtime): Promise<void> {
  const web = discovery(node, 'web')
  await started(node, runtime)
  const health = { runtime, observer: node.observer, service: 'web' }
  const picker = releasePicker(node, 'web', () =>
    healthyPicker(roundRobin().picker(runtime), health),
  )
  for (let user = 0; ; user++) {
    if (user % 10 === 0) {
      await sleep(runtime.timers, 200)
      picker.update(web.current())
    }
    const choice = picker.pick(undefined, `user-${user}`)
    choice?.finish(releaseOf(choice.endpoint) === 'broken' ? 'failed' : 'succeeded', 5)
  }
}
