/**
 * Three processes read and write two caches, one write-through and one write-behind, while they and the store are killed,
 * paused and cut off. Each key has one writer, whose values only grow.
 *
 * The checkers:
 *   old-read    Without a near tier, a `get` gives nothing older than the last `set` that had returned when it began.
 *   stays-old   After healing, no near tier of a process that has lived through the faults does.
 *   lost-write  After healing, the source has each write-behind that returned, or a later one.
 */
import { type Cache, type CacheOptions, cache, lru } from '../../../src/api/data.ts'
import { sleep } from '../../../src/api/runtime.ts'
import { outcomeOf } from '../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { World } from '../../../src/testing/world.ts'

const endMs = 4_000
const names = ['a', 'b', 'c']

interface Row {
  value: number
  token: bigint
  /** The last value whose `set` returned. */
  confirmed: number
}

export function cacheScenario(
  world: World,
  placement: Pick<CacheOptions<number>, 'members' | 'copies'> = {},
): void {
  const rows = new Map<string, Row>()
  let values = 0
  let isSettled = false

  function rowOf(key: string): Row {
    const row = rows.get(key) ?? { value: 0, token: 0n, confirmed: 0 }
    rows.set(key, row)
    return row
  }
  function cacheOf(node: HoldfastNode, kind: string, isNear: boolean): Cache<number, never> {
    return cache<number>(node, kind, {
      freshMs: 2_000_000_000,
      timeoutMs: 500,
      ...placement,
      ...(isNear ? { near: lru({ entriesMax: 10 }) } : {}),
      ...(kind === 'behind' ? { saveEveryMs: 100 } : {}),
      async load(key) {
        const { value } = rowOf(key)
        await rest(node, 200)
        return value
      },
      async save(key, value, { token = 0n }) {
        await rest(node, 200)
        // Write-through has no token: there the source orders a late save by its own version, which is the value.
        const row = rowOf(key)
        if (kind === 'behind' ? token > row.token : value > row.value)
          Object.assign(row, { value, token })
      },
    })
  }
  async function act(node: HoldfastNode, name: string, kind: string, copies: Cache<number, never>) {
    const owner = names[Math.floor(node.runtime.random.fraction('key') * names.length)]
    const key = `${kind} ${owner}`
    if (owner === name && world.nowMs() < endMs) {
      const value = ++values
      await copies.set(key, value)
      rowOf(key).confirmed = value
      return world.reached(`set ${kind}`)
    }
    const [{ confirmed }, mustBeNew] = [rowOf(key), name !== 'a' || isSettled]
    const value = await copies.get(key)
    if (isSettled) world.reached('read after healing')
    if (value >= confirmed || !mustBeNew) return
    world.fail(
      name === 'a' ? 'stays-old' : 'old-read',
      `${name} read ${value} of ${key} after ${confirmed}`,
    )
  }

  for (const name of names) {
    world.process(name, async (node) => {
      for (const kind of ['through', 'behind']) {
        const copies = cacheOf(node, kind, name === 'a')
        node.runtime.tasks.spawn(kind, async () => {
          while (world.nowMs() < endMs || name === 'a') {
            await act(node, name, kind, copies).catch((error: unknown) => {
              if (outcomeOf(error) === 'invalid') throw error
              world.reached('failed')
            })
            await rest(node, world.nowMs() < endMs ? 150 : 600)
          }
        })
      }
      await node.start()
      await sleep(node.runtime.timers, Math.max(0, endMs - world.nowMs()))
    })
  }
  world.afterHealing('lost-write', async ({ timers }) => {
    await sleep(timers, 8_000)
    isSettled = true
    await sleep(timers, 3_000)
    const lost = () => [...rows].find(([, { value, confirmed }]) => value < confirmed)
    for (let seconds = 0; lost() && seconds < 60; seconds += 1) await sleep(timers, 1_000)
    if (lost()) world.fail('lost-write', `the source lacks the last value of ${lost()?.[0]}`)
  })
}

function rest({ runtime }: HoldfastNode, longestMs: number): Promise<void> {
  return sleep(runtime.timers, runtime.random.fraction('rest') * longestMs)
}
