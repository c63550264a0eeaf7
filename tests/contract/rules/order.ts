/**
 * Rule 6. One process's writes to one key take effect in the order of the calls.
 */
import { setTimeout } from 'node:timers/promises'
import { check, names, succeeds, watch } from '../harness/checks.ts'
import { meter } from '../harness/meter.ts'
import type { Rule } from '../harness/plan.ts'

export const order: Rule = {
  name: 'order',
  otherwise: 'No call overwrites or queues behind an earlier call for the same key.',
  cases: {
    overlapping: {
      applies: (probe) => probe.register,
      onEveryEngine: true,
      async run(scene) {
        const { write, remove, read } = scene.probe.register
        const network = await meter(scene)
        const { feature } = await scene.start({ url: network.url })
        // Opens several connections, between which requests can overtake each other.
        await Promise.all(names('warm', 6).map((key) => write(feature, key, 0)))
        const sequences = [
          [1, 2, 3, 4],
          [1, 2],
          ...(remove
            ? [
                [1, undefined],
                [1, undefined, 2],
              ]
            : []),
        ]
        for (const [at, values] of [...sequences, ...sequences].entries()) {
          const key = `key-${at}`
          const writes = []
          network.reorders = true
          for (const value of values) {
            writes.push(
              Promise.allSettled([
                value === undefined ? remove(feature, key) : write(feature, key, value),
              ]),
            )
            // The calls of one tick may be sent as one batch.
            if (at >= sequences.length) await setTimeout(2)
          }
          for (const [{ status, reason }] of await succeeds(Promise.all(writes), 'a write')) {
            check(status === 'fulfilled', `an overlapping write failed: ${reason?.message}`, reason)
          }
          network.reorders = false
          const found = await read(feature, key)
          check(found === values.at(-1), `the writes ${JSON.stringify(values)} left ${found}`)
        }
      },
    },
    queued: {
      applies: (probe) => probe.keys === 'exclusive',
      onEveryEngine: true,
      async run(scene) {
        const network = await meter(scene)
        const own = await scene.start({ url: network.url })
        await Promise.all(names('warm', 6).map((key) => own.complete(key)))
        network.reorders = true
        const ids = names('call', 9)
        const calls = []
        for (const id of ids) {
          calls.push(own.complete('key', id))
          watch(calls.at(-1))
          await setTimeout(2)
        }
        await Promise.all(calls)
        const served = scene.calls.map(({ id }) => id).filter((id) => ids.includes(id))
        check(served.join() === ids.join(), `served as ${served}`)
      },
    },
  },
}
