/**
 * Semaphores and read-write locks under faults. Four processes take permits, read and write, and some are stopped for
 * longer than their right lasts. Looked at after every event: of all who believe in their right, there are never more
 * than permits, and never anybody beside a writer.
 */
import { expect, it } from 'vitest'
import { type Permit, readWriteLock, semaphore } from '../../../../src/api/coordination.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { expectClean, type Process, simulate, type World } from '../../../../src/api/testing.ts'
import { isHoldfastError } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const seeds = seedBudget({ short: 15, long: 90 })
const ttlMs = 1_200
const permits = 2
const durationMs = 8_000
const names = ['a', 'b', 'c', 'd']

interface Believed {
  readonly kind: 'permit' | 'reader' | 'writer'
  readonly name: string
  readonly right: Permit
}

function sharing(world: World): void {
  const processes = new Map<string, Process>()
  const believed = new Set<Believed>()

  async function turn(name: string, node: HoldfastNode): Promise<void> {
    const { random, timers } = node.runtime
    const slots = semaphore(node, 'slots', { ttlMs, permits })
    const prices = readWriteLock(node, 'prices', { ttlMs })
    const kinds = [
      ['permit', slots],
      ['reader', prices.read],
      ['writer', prices.write],
    ] as const
    const [kind, rights] = kinds[Math.floor(3 * random.fraction('kind'))] ?? kinds[0]
    const right: Permit = await rights.acquire('one')
    const one: Believed = { kind, name, right }
    believed.add(one)
    if (random.fraction('stop') < 0.1) processes.get(name)?.pause(2 * ttlMs)
    await sleep(timers, random.fraction('work') * 200)
    if (!right.isHeld()) world.reached('a right was lost at work')
    believed.delete(one)
    await right.release()
    world.reached('a turn')
  }

  async function work(name: string, node: HoldfastNode): Promise<void> {
    for (const one of believed) if (one.name === name) believed.delete(one)
    const flow = async (): Promise<void> => {
      while (world.nowMs() < durationMs) {
        await turn(name, node).catch((error: unknown) => {
          if (!isHoldfastError(error) || error.outcome === 'invalid') throw error
        })
        await sleep(node.runtime.timers, 20)
      }
    }
    await Promise.all([flow(), flow()])
  }

  for (const name of names) {
    processes.set(
      name,
      world.process(name, (node) => work(name, node)),
    )
  }
  world.invariant('too-many', () => {
    // A belief ends with its process. Asked after a reboot, it would read a clock that began again.
    for (const one of believed) if (!processes.get(one.name)?.alive) believed.delete(one)
    const held = [...believed].filter(({ right }) => right.isHeld())
    const count = (kind: Believed['kind']): number => held.filter((one) => one.kind === kind).length
    if (count('permit') > permits) return `${count('permit')} hold ${permits} permits`
    if (count('writer') > 1) return `${count('writer')} write`
    return count('writer') + count('reader') > Math.max(1, count('reader'))
      ? 'somebody reads while another writes'
      : true
  })
}

it('LX-1, LX-2: never more holders than there may be, whatever fails, and work goes on', async () => {
  const options = { seeds, faults: 'all', durationMs, livenessMs: 120_000 } as const
  const report = await simulate(options, sharing)
  expectClean(report, seeds / 2)
  expect(report.reached['a right was lost at work']).toBeGreaterThan(0)
})

it('LX-1: a writer whose machine lost power does not count after the reboot', async () => {
  const options = {
    seeds: 1,
    firstSeed: 93,
    faults: 'all',
    durationMs,
    livenessMs: 120_000,
  } as const
  expectClean(await simulate(options, sharing), 0)
})
