/**
 * Processes of several machines want one lock and a semaphore of two, in lines fair and unfair, and pass them on within
 * the process. Whoever has the lock writes to a resource that refuses old tokens.
 */
import { isHoldfastError, outcomeOf } from '../../../src/core/errors/errors.ts'
import type { Lease, LeaseRequest, LeaseStore } from '../../../src/core/ports/lease-store.ts'
import { notifier } from '../../../src/core/runtime/notifier.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import type { World } from '../../../src/testing/simulator/world.ts'
import { type LeaseChecker, leaseChecker } from './lease-checker.sim.ts'

const ttlMs = 1_000

interface Wanted {
  readonly name: string
  readonly capacity: number
  readonly checker: LeaseChecker
}

export function leaseWorkload(world: World, open: (runtime: Runtime) => LeaseStore): void {
  const wanted = [1, 2].map((capacity): Wanted => {
    const fail = (verdict: string, message: string): void => world.fail(verdict, message)
    const checker = leaseChecker({ capacity, nowMs: () => world.nowMs(), fail })
    return { name: `of ${capacity}`, capacity, checker }
  })
  for (const machine of ['a', 'b', 'c']) {
    world.machine(machine).process('contender', async (runtime) => {
      const store = open(runtime)
      for (;;) {
        const one = wanted[runtime.random.fraction('contender') < 0.7 ? 0 : 1]
        if (one) await contend(world, runtime, store, one)
        await sleep(runtime.timers, 50)
      }
    })
  }
  world.afterHealing('the names go round again', async (runtime) => {
    for (const { checker } of wanted) {
      const before = checker.grants
      while (checker.grants < before + 5) await sleep(runtime.timers, 500)
    }
  })
}

async function contend(
  world: World,
  runtime: Runtime,
  store: LeaseStore,
  { name, capacity, checker }: Wanted,
): Promise<void> {
  const withProbability = (share: number): boolean => runtime.random.fraction('contender') < share
  const restMs = (limitMs: number): number =>
    Math.floor(runtime.random.fraction('contender') * limitMs)
  const turn = notifier(runtime.timers)
  const line = withProbability(0.8)
    ? { line: { fair: withProbability(0.5), wake: turn.notify } }
    : {}
  const requested = (): LeaseRequest => ({
    name,
    capacity,
    ttlMs,
    attemptId: runtime.random.id('contender'),
    ...line,
  })
  const inWorld = ({ validUntilMs }: Lease): number =>
    world.nowMs() + validUntilMs - runtime.clock.monotonicMs()

  let request = requested()
  let question = checker.asked()
  let lease: Lease | undefined
  for (let tries = 0; tries < 8; tries += 1) {
    turn.clear()
    question = checker.asked()
    const result = await settled(world, () => store.acquire(request))
    lease = result?.lease
    if (lease) break
    const retryAfterMs = result?.lease === undefined ? (result?.askAgainInMs ?? 100) : 0
    await turn.wait({ timeoutMs: Math.min(retryAfterMs, 2 * ttlMs) })
  }
  while (lease) {
    const hold = question.granted(lease, inWorld(lease))
    world.reached('a lease was granted')
    for (let step = 0; step < 3; step += 1) {
      await sleep(runtime.timers, restMs(ttlMs * 0.5))
      checker.write(hold)
      world.committed()
      const held: Lease = lease
      const renewed: Lease | undefined = await settled(world, () => store.renew(held, ttlMs))
      if (!renewed) return
      lease = renewed
      checker.renewed(hold, inWorld(lease))
    }
    const held: Lease = lease
    lease = undefined
    checker.letGo(hold)
    if (withProbability(0.6)) {
      await settled(world, () => store.release(held))
      return
    }
    request = requested()
    question = checker.asked()
    const next = request
    const released = await settled(world, () => store.release(held, next))
    lease = released?.next?.lease
    if (lease) world.reached('a lease was passed on')
  }
  await settled(world, () => store.withdraw(name, request.attemptId))
}

/** @returns `undefined` for a failure that a careful user lives with: nothing happened, or unknown. */
export async function settled<Value>(
  world: World,
  work: () => Promise<Value>,
): Promise<Value | undefined> {
  try {
    return await work()
  } catch (error) {
    if (!isHoldfastError(error) || outcomeOf(error) === 'invalid') throw error
    world.reached(`an outcome was ${error.outcome}`)
    return undefined
  }
}
