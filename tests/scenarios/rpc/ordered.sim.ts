/**
 * Ordered calls under faults. Two clients send bursts of calls on two keys to three servers, by round robin, so that
 * every call contends for its key.
 *
 * The checkers:
 *   overtaken    No call starts after a later call of its client and key has started.
 *   old-token    The handlers of a key start with growing fencing tokens.
 *   overlap      A handler never ends normally, with its signal intact, after the next one has started.
 *   not-applied  A call that was reported as not applied never starts.
 */

import { sleep } from '../../../src/api/runtime.ts'
import { client, procedure, roundRobin, serve, service } from '../../../src/api/services.ts'
import { outcomeOf } from '../../../src/core/errors/errors.ts'
import type { World } from '../../../src/testing/world.ts'
import { started } from '../outbox/outbox.sim.ts'

interface Step {
  /** One start of a client, and the key. */
  readonly sender: string
  readonly key: string
  readonly number: number
}

export function orderedCalls(ordered = true): (world: World) => void {
  const steps = service('steps', {
    procedures: {
      once: procedure<Step, void>({ ordered }),
      again: procedure<Step, void>({ ordered, idempotent: true }),
    },
  })
  return (world) => {
    const latest = new Map<string, number>()
    const tokens = new Map<string, bigint>()
    const [begun, notApplied] = [new Set<string>(), new Set<string>()]
    let starts = 0

    function note(set: Set<string>, { sender, number }: Step): void {
      const id = `${sender} ${number}`
      set.add(id)
      if (begun.has(id) && notApplied.has(id)) world.fail('not-applied', id)
    }

    for (const name of ['a', 'b', 'c']) {
      world.process(name, async (node) => {
        const { timers, random } = node.runtime
        async function run(
          step: Step,
          call: { signal: AbortSignal; fencingToken?: bigint | undefined },
        ): Promise<void> {
          const { sender, key, number } = step
          const { fencingToken: token, signal } = call
          if (number < (latest.get(sender) ?? 0)) world.fail('overtaken', `${sender} ${number}`)
          latest.set(sender, number)
          note(begun, step)
          if (token === undefined) return
          if (token <= (tokens.get(key) ?? 0n)) world.fail('old-token', `${sender} ${number}`)
          tokens.set(key, token)
          await sleep(timers, 60 * random.fraction('work'))
          if (tokens.get(key) === token) return
          // After a pause, the timer that aborts the signal is due too.
          await sleep(timers, 50)
          if (!signal.aborted) world.fail('overlap', `${sender} ${number}`)
        }
        serve(node, steps, { once: run, again: run }, { ttlMs: 1_000 })
        await started(node, node.runtime)
      })
    }

    for (const name of ['x', 'y']) {
      world.process(name, async (node) => {
        const { timers, random } = node.runtime
        const calls = client(node, steps, { timeoutMs: 2_000, balancer: roundRobin() })
        const incarnation = ++starts
        async function call(number: number): Promise<void> {
          const key = number % 2 === 0 ? 'even' : 'odd'
          const step = { sender: `${incarnation} ${key}`, key, number }
          const timeoutMs = random.fraction('timeout') < 0.3 ? 120 : 2_000
          const outcome = await calls[number % 3 === 0 ? 'again' : 'once'](step, {
            key,
            timeoutMs,
          }).then(() => 'ok', outcomeOf)
          world.reached(outcome)
          if (outcome === 'not-applied') note(notApplied, step)
        }
        for (let burst = 0; burst < 12; burst++) {
          await sleep(timers, 300)
          await Promise.all([0, 1, 2, 3, 4, 5].map((at) => call(6 * burst + at)))
        }
      })
    }
  }
}
