/**
 * Rule 1. A callback sees the async context of the call that it serves, or none. Never that of another request.
 */
import { lock } from '../../../src/api/coordination.ts'
import { check, names, patienceMs, pause, succeeds, watch } from '../harness/checks.ts'
import type { Rule } from '../harness/plan.ts'
import { request, type Scene } from '../harness/scene.ts'

function checkContexts({ contexts, probe }: Scene) {
  const foreign = contexts.filter(({ id, seen }) => seen !== undefined && seen !== id)
  check(
    foreign.length === 0,
    `${foreign.length} of ${contexts.length} callbacks saw another context: ${JSON.stringify(foreign[0])}`,
  )
  const isLost = probe.callback === 'caller' && contexts.some(({ isMain, seen }) => isMain && !seen)
  check(!isLost, 'a callback lost the context of its caller')
}

export const context: Rule = {
  name: 'context',
  otherwise: 'It runs none of your code.',
  cases: {
    load: {
      applies: (probe) => probe.callback,
      async run(scene) {
        const { callers = 40, keys } = scene.probe
        const own = await request.run('the first request', () => scene.start())
        scene.behave = async ({ id }) => {
          // As a handler does that takes its tenant from the payload.
          request.enterWith(id)
          await pause(20)
          if (id === 'retried' && scene.callsOf(id).length === 1) throw new Error('a first attempt')
        }
        for (const round of ['cold', 'skewed']) {
          const keyOf = (id, at) => (keys && round === 'skewed' && at % 4 === 0 ? 'hot' : id)
          await Promise.all(
            names(round, callers).map((id, at) =>
              request.run(id, () => own.complete(keyOf(id, at), id)),
            ),
          )
        }
        watch(request.run('retried', () => own.run('retried')))
        await scene.entered('retried')
        await request.run('last', () => own.complete('last'))
        await request.run('the stopping request', () => own.node.stop())
        checkContexts(scene)
      },
    },
    locks: {
      applies: (probe) => probe.callback === 'worker',
      async run(scene) {
        const own = await scene.define()
        const orders = lock(own.node, 'contract-order', { reentrant: true })
        const outcomes = new Map<string, unknown>()
        scene.behave = async ({ id }) => {
          const trying = orders.run('a', () => 'entered', { waitMs: 0 })
          const outcome = await trying.catch((error) => error.code)
          // A repeated callback may come after the lock was released.
          if (!outcomes.has(id)) outcomes.set(id, outcome)
        }
        // A worker could inherit the lock from the call that starts it, or from the one that wakes it.
        await orders.run('a', async () => {
          await succeeds(own.node.start(), 'node.start()', 3 * patienceMs)
          await own.complete('cold')
        })
        await orders.run('a', () => own.complete('warm'))
        for (const id of ['cold', 'warm']) {
          const outcome = outcomes.get(id)
          check(outcome === 'busy', `a ${id} worker got "${outcome}" from the lock of its caller`)
        }
      },
    },
  },
}
