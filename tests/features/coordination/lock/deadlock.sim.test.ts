/**
 * Tasks of three processes take locks and permits in random order, and cancel some waits. An oracle that sees all tasks at
 * once marks the waits that can never end. Only those may fail with `deadlock`, and every task must finish.
 */
import { expect, it } from 'vitest'
import { lock, type Permit, semaphore } from '../../../../src/api/coordination.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { expectClean, simulate, type World } from '../../../../src/api/testing.ts'
import { isHoldfastError } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const seeds = seedBudget({ short: 5, long: 100 })
const capacities = { x: 1, y: 1, z: 1, slots: 2 }
const options = { ttlMs: 30_000, reentrant: true }

interface Task {
  readonly holds: Map<string, Permit>
  wait?: { readonly name: string; wasStuck?: boolean }
}

function markStuck(tasks: readonly Task[]): void {
  const blocked = tasks.filter(
    ({ wait }) =>
      wait && tasks.filter(({ holds }) => holds.has(wait.name)).length >= capacities[wait.name],
  )
  if (blocked.length < tasks.length) markStuck(blocked)
  else for (const { wait } of blocked) wait.wasStuck = true
}

function randomOrders(world: World): void {
  const tasks = new Map<string, Task>()
  const finished = new Set<string>()
  let phantom: string | undefined
  world.invariant('phantom-deadlock', () => phantom ?? true)

  async function take(node: HoldfastNode, task: Task, depth: number): Promise<void> {
    const { random, timers } = node.runtime
    const free = Object.keys(capacities).filter((name) => !task.holds.has(name))
    const name = free[Math.floor(free.length * random.fraction('name'))]
    const rights =
      name === 'slots'
        ? semaphore(node, name, { ...options, permits: 2 })
        : lock(node, name, options)
    const caller = new AbortController()
    if (random.fraction('cancel') < 0.3)
      timers.schedule(4_000 * random.fraction('patience'), () => caller.abort())
    const wait: Task['wait'] = { name }
    task.wait = wait
    markStuck([...tasks.values()])
    async function work(held: Permit): Promise<void> {
      task.wait = undefined
      task.holds.set(name, held)
      await sleep(timers, 1_000 * random.fraction('work'))
      if (depth > 1) await take(node, task, depth - 1)
      task.holds.delete(name)
    }
    try {
      await rights.run('key', work, { signal: caller.signal })
    } catch (error) {
      task.wait = undefined
      if (!isHoldfastError(error) || error.outcome === 'invalid') throw error
      if (error.code === 'deadlock' && !wait.wasStuck) phantom = error.message
      world.reached(error.code)
      // The task keeps its keys for long enough that a stale record would be believed.
      if (error.code === 'cancelled') await sleep(timers, 6_000)
    }
  }

  for (const name of ['a', 'b', 'c']) {
    world.process(name, async (node) => {
      await Promise.all(
        [1, 2].map((index) => {
          const task = { holds: new Map() }
          tasks.set(name + index, task)
          return take(node, task, 1 + index)
        }),
      )
      finished.add(name)
      if (finished.size === 3) world.reached('all finished')
    })
  }
}

it.each(['none', 'all'] as const)(
  'every deadlock is broken, and no other wait (faults: %s)',
  async (faults) => {
    const report = await simulate(
      { seeds, faults, durationMs: 15_000, livenessMs: 300_000 },
      randomOrders,
    )
    expectClean(report, seeds / 2)
    expect(report.reached['all finished']).toBeGreaterThanOrEqual(seeds)
    expect(report.reached.deadlock).toBeGreaterThan(0)
    expect(report.reached.cancelled).toBeGreaterThan(0)
  },
)

it('the record of a cancelled wait is no deadlock, though its process is paused and cannot remove it', async () => {
  const report = await simulate({ seeds: 3, faults: 'none', durationMs: 20_000 }, (world) => {
    const paused = world.process('paused', (node) =>
      lock(node, 'x', options).run('key', async () => {
        await sleep(node.runtime.timers, 1_000)
        expect(await lock(node, 'y', options).tryAcquire('key', { waitMs: 3_000 })).toBeUndefined()
        // A pause during the withdrawal would keep SQLite's write lock, and stop the other process too.
        await sleep(node.runtime.timers, 50)
        paused.pause(12_000)
        await sleep(node.runtime.timers, 100)
      }),
    )
    world.process('waiter', (node) =>
      lock(node, 'y', options).run('key', async () => {
        await sleep(node.runtime.timers, 5_000)
        await lock(node, 'x', options)
          .run('key', () => world.reached('entered'))
          // An error that escaped would only restart the process.
          .catch(({ code }) => world.reached(code))
      }),
    )
  })
  expectClean(report, 0)
  expect(report.reached.entered).toBe(3)
})
