/** Programs with a node, in a world. */
import { describe, expect, it } from 'vitest'
import { lock } from '../../src/api/coordination.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { sleep } from '../../src/api/runtime.ts'
import { expectClean, simulate } from '../../src/api/testing.ts'
import type { HoldfastNode, Part } from '../../src/core/ports/node.ts'

/** A feature that runs by itself, and counts how often. */
function ticker(node: HoldfastNode, ticked: () => void): Part {
  return node.part('ticker', 'one', {}, () => {
    const over = new AbortController()
    const { timers } = node.runtime
    return {
      role: 'source',
      signal: over.signal,
      async start() {
        const tick = (): void => {
          if (over.signal.aborted) return
          ticked()
          timers.schedule(100, tick)
        }
        tick()
      },
      stop: async () => over.abort(),
      [Symbol.asyncDispose]: async () => over.abort(),
    }
  })
}

describe('a process of a world', () => {
  it('has a machine of its own and shares the store: one holder among all', async () => {
    const holders: string[] = []
    const tokens: bigint[] = []
    const report = await simulate({}, (world) => {
      for (const name of ['a', 'b']) {
        world.process(name, async (node) => {
          await using held = await lock(node, 'invoice', { ttlMs: 10_000 }).acquire('42')
          holders.push(`${name} takes`)
          tokens.push(held.token)
          await sleep(node.runtime.timers, 1_000)
          holders.push(`${name} leaves`)
        })
      }
      world.afterHealing('free again', async (runtime) => {
        const held = await lock(world.node(runtime), 'invoice', { ttlMs: 10_000 }).tryAcquire('42')
        tokens.push(held?.token ?? 0n)
      })
    })
    expectClean(report)
    const [first, second] = holders[0]?.startsWith('a') ? ['a', 'b'] : ['b', 'a']
    const turns = [`${first} takes`, `${first} leaves`, `${second} takes`, `${second} leaves`]
    expect(holders).toEqual(turns)
    expect(tokens).toEqual(tokens.toSorted((one, other) => (one < other ? -1 : 1)))
    expect(new Set(tokens).size).toBe(3)
  })

  it('goes on after its program has returned while something runs by itself, also after a kill', async () => {
    let starts = 0
    let ticks = 0
    const report = await simulate({ durationMs: 5_000 }, (world) => {
      const service = world.process('service', async (node) => {
        starts++
        ticker(node, () => ticks++)
        await node.start()
      })
      world.client('killer', async ({ timers }) => {
        await sleep(timers, 1_000)
        service.kill()
        await sleep(timers, 500)
        service.restart()
      })
      world.afterHealing('it still runs', async ({ timers }) => {
        const before = ticks
        await sleep(timers, 1_000)
        if (ticks - before < 9) throw new Error(`${ticks - before} ticks in a second`)
      })
    })
    expectClean(report)
    expect(starts).toBe(2)
  })

  it('that only serves is under faults for the whole duration', async () => {
    const report = await simulate({ durationMs: 5_000 }, (world) => {
      world.process('service', async (node) => {
        ticker(node, () => {})
        await node.start()
      })
    })
    expect(report.virtualMs).toBe(5_000)
  })

  it('stops its node at the end, and may name its own drivers', async () => {
    const said: string[] = []
    const report = await simulate({}, (world) => {
      const observe = [{ event: (name: string) => void said.push(name) }]
      const options = { namespace: 'shop', otherwise: sqlite('/shop.db'), observe }
      world.process(
        'a',
        async (node) => {
          said.push(node.namespace)
          node.signal.addEventListener('abort', () => void said.push('stopped'))
          await lock(node, 'invoice', { ttlMs: 10_000 }).acquire('42')
        },
        options,
      )
    })
    expectClean(report)
    expect(said.at(0)).toBe('shop')
    expect(said.at(-1)).toBe('stopped')
  })

  it('a check that fails gives its name to the failure', async () => {
    const { failures } = await simulate({}, (world) => {
      world.process('a', async () => {})
      world.afterHealing('money is conserved', async () => {
        throw new Error('3 cents are gone')
      })
    })
    expect(failures[0]).toMatchObject({
      name: 'money is conserved',
      message: 'Error: 3 cents are gone',
    })
  })
})
