import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { election } from '../../../../src/features/coordination/election/election.ts'
import type { Held } from '../../../../src/features/coordination/lock/held.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const ttlMs = 3_000
const seeds = seedBudget({ short: 12, long: 100 })
const untilOver = ({ signal }: Held): Promise<void> =>
  new Promise((resolve) => signal.addEventListener('abort', () => resolve(), { once: true }))

describe('election', () => {
  it(
    'EL-1, EL-5: one leads, observers know who, and who resigns is followed at once',
    withNode(async ({ node, another }) => {
      const nodes = [node, another(), another()]
      const terms: { readonly index: number; readonly token: bigint; readonly atMs: number }[] = []
      const { clock, timers } = node.runtime
      const running = nodes.map((one, index) =>
        election(one, 'billing', { ttlMs }).lead(async (right) => {
          terms.push({ index, token: right.token, atMs: clock.monotonicMs() })
          await untilOver(right)
        }),
      )
      await Promise.all(nodes.map((one) => one.start()))
      await sleep(timers, 2 * ttlMs)
      expect(terms).toHaveLength(1)
      const first = terms[0]
      for (const one of nodes) {
        expect(election(one, 'billing', { ttlMs }).current()?.token).toBe(first?.token)
      }
      const resignedMs = clock.monotonicMs()
      await running[first?.index ?? 0]?.stop()
      await sleep(timers, 1_000)
      expect(terms).toHaveLength(2)
      expect(terms[1]?.token).toBeGreaterThan(first?.token ?? 0n)
      expect((terms[1]?.atMs ?? 0) - resignedMs).toBeLessThan(50)
      expect(election(node, 'billing', { ttlMs }).current()?.token).toBe(terms[1]?.token)
      await Promise.all(nodes.slice(1).map((one) => one.stop()))
    }),
  )

  it(
    'EL-3: work that fails or ends is followed by another term, never beside the old one',
    withNode(async ({ node }) => {
      const failures: string[] = []
      let inside = 0
      let terms = 0
      election(node, 'billing', { ttlMs }).lead(async () => {
        inside += 1
        terms += 1
        if (inside > 1) failures.push('twice at once')
        await sleep(node.runtime.timers, 10)
        inside -= 1
        if (terms === 1) throw new Error('the work failed')
      })
      await node.start()
      await sleep(node.runtime.timers, 5_000)
      expect(failures).toEqual([])
      expect(terms).toBeGreaterThan(2)
      // Not a thousand times a second.
      expect(terms).toBeLessThan(12)
    }),
  )

  it(
    'EL-1: watchers see each leader that lasted, in order',
    withNode(async ({ node }) => {
      const billing = election(node, 'billing', { ttlMs })
      const seen: (bigint | undefined)[] = []
      const cancel = new AbortController()
      const watching = (async () => {
        for await (const leader of billing.watch({ signal: cancel.signal }))
          seen.push(leader?.token)
      })()
      await node.start()
      for (let term = 0; term < 3; term += 1) {
        const running = billing.lead(untilOver)
        await sleep(node.runtime.timers, 2_000)
        await running.stop()
        await sleep(node.runtime.timers, 2_000)
      }
      cancel.abort()
      await watching
      const tokens = seen.flatMap((token) => token ?? [])
      expect(tokens).toHaveLength(3)
      expect(tokens).toEqual(tokens.toSorted((one, other) => (one < other ? -1 : 1)))
    }),
  )

  it('EL-1, EL-2, EL-4: under faults nobody leads after a newer leader began', async () => {
    const report = await simulate(
      { seeds, faults: 'all', durationMs: 20_000, livenessMs: 120_000 },
      (world) => {
        let newest = 0n
        const believed = new Map<string, Held>()
        const lead = async (name: string, node: HoldfastNode): Promise<void> => {
          believed.delete(name)
          election(node, 'billing', { ttlMs: 1_500 }).lead(async (right) => {
            if (right.token <= newest) world.fail('old-token', `${right.token} after ${newest}`)
            newest = right.token
            believed.set(name, right)
            world.reached('a term')
            // Stopped for longer than it leads, now and then: the faults alone rarely do.
            if (node.runtime.random.fraction('stop') < 0.3) processes.get(name)?.pause(3_000)
            await Promise.race([untilOver(right), sleep(node.runtime.timers, 4_000)])
          })
          await node.start()
        }
        const processes = new Map(
          ['a', 'b', 'c'].map((name) => [name, world.process(name, (node) => lead(name, node))]),
        )
        world.invariant('two-leaders', () => {
          for (const [name, { alive }] of processes) {
            // A process that restarts is alive before its code runs, and a reboot resets the clock of its old lease.
            if (!alive) believed.delete(name)
            const right = believed.get(name)
            if (right && right.token < newest && right.isHeld()) {
              return `${name} leads under ${right.token}, but ${newest} was elected`
            }
          }
          return true
        })
        world.afterHealing('somebody is elected', async (runtime) => {
          const before = newest
          while (newest === before) await sleep(runtime.timers, 200)
        })
      },
    )
    expectClean(report)
    expect(report.reached['a term']).toBe(seeds)
  })
})
