/**
 * What happens when an executor goes away: dies at any point, is drained, closes, or is replaced by a
 * newer version of the program.
 */
import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { inVirtualTime } from '../../../../src/api/testing.ts'
import {
  InvalidArgumentError,
  refuse,
  UnavailableError,
} from '../../../../src/core/errors/errors.ts'
import type { RecordStore } from '../../../../src/core/ports/record-store.ts'
import { saga } from '../../../../src/features/transactions/saga/saga.ts'
import { killableRuntime } from '../../../../src/testing/conformance/killable-runtime.ts'
import { openUnreliableRecords } from '../../../scenarios/decision/unreliable-store.sim.ts'
import { nodeOnRecords } from '../../../scenarios/saga/node-on-records.sim.ts'

const retry = { attemptsMax: 3, baseMs: 10, capMs: 50 }
const ttlMs = 1_000

const nodeOf = async (runtime, options = {}) =>
  nodeOnRecords(runtime, await openUnreliableRecords(runtime), options)

/** Effects by id, as an idempotent participant would keep them; undone ids are closed for ever. */
interface Ledger {
  readonly effects: Map<string, 'applied' | 'undone'>
  readonly undone: string[]
}

/** The last step ships, refuses, or has its effect and then fails in a second call. */
const endings = ['ships', 'refused', 'unavailable halfway', 'invalid halfway'] as const
type Ending = (typeof endings)[number]

function journey(node, ledger: Ledger, ending: Ending, before: () => Promise<void>) {
  const run = async (_: unknown, { id }: { id: string }) => {
    await before()
    if (ledger.effects.get(id) === 'undone') return refuse('undone before it came')
    ledger.effects.set(id, 'applied')
    await before()
    return id
  }
  const compensate = async (_: unknown, { id }: { id: string }) => {
    await before()
    if (ledger.effects.get(id) === 'applied') ledger.undone.push(id)
    ledger.effects.set(id, 'undone')
    await before()
  }
  const last = async (input: unknown, context: { id: string }) => {
    if (ending === 'refused') return refuse('no road')
    const result = await run(input, context)
    if (ending === 'ships') return result
    throw ending === 'invalid halfway' ? new InvalidArgumentError('no') : new UnavailableError('no')
  }
  return saga(node, 'journey', { version: 1, ttlMs })
    .step('a', { run, compensate, retry })
    .step('b', { run, compensate, retry })
    .step('ship', { run: last, compensate, retry })
}

/** Calls `tick` around each access, so that a death can be placed at any of them. */
function counted(records: RecordStore, tick: () => Promise<void>): RecordStore {
  const around =
    <Rest extends readonly unknown[], Value>(work: (...rest: Rest) => Promise<Value>) =>
    async (...rest: Rest): Promise<Value> => {
      await tick()
      const value = await work(...rest)
      await tick()
      return value
    }
  return { ...records, put: around(records.put), get: around(records.get) }
}

async function dieAt(fatal: number, ending: Ending, input: unknown = {}): Promise<boolean> {
  return inVirtualTime(async (_world, runtime) => {
    const ledger: Ledger = { effects: new Map(), undone: [] }
    const killable = killableRuntime(runtime)
    let ticks = 0
    let died = false
    const tick = async (): Promise<void> => {
      if (died) return new Promise(() => {})
      ticks += 1
      if (ticks !== fatal) return
      died = true
      killable.die()
      return new Promise(() => {})
    }
    const doomed = nodeOnRecords(
      killable.runtime,
      counted(await openUnreliableRecords(killable.runtime), tick),
    )
    const first = journey(doomed, ledger, ending, tick)
    runtime.tasks.spawn('doomed', async () => {
      await first.run(input, { id: '1' })
    })
    await sleep(runtime.timers, 500)
    const heir = await nodeOf(runtime)
    // The caller never got an answer, and asks again under the same id.
    const { status } = await journey(heir, ledger, ending, async () => {}).run(input, { id: '1' })
    const [, suffix] = [...ledger.effects.keys()][0].split('~')
    const ids = ['a', 'b', 'ship'].map((step) => `journey/1/${step}~${suffix}`)
    const applied = ids.filter((id) => ledger.effects.get(id) === 'applied')
    const undone = ids.slice(0, ending === 'refused' ? 2 : 3).reverse()
    expect({ fatal, status, applied, undone: ledger.undone }).toEqual(
      ending === 'ships'
        ? { fatal, status: 'committed', applied: ids, undone: [] }
        : { fatal, status: 'rolled-back', applied: [], undone },
    )
    await heir.stop()
    return died
  })
}

describe('an executor that dies', () => {
  for (const ending of endings) {
    it(`SG-1, SG-2: at any await of a saga whose last step ends as "${ending}": another ends it`, async () => {
      let fatal = 1
      while (await dieAt(fatal, ending)) fatal += 1
      expect(fatal).toBeGreaterThan(12) // every await was tried
    })
  }

  it('SG-1: at any await of a saga with a large input, which has a record of its own', async () => {
    let fatal = 1
    while (await dieAt(fatal, 'ships', 'x'.repeat(10_000))) fatal += 1
    expect(fatal).toBeGreaterThan(20)
  })

  it('a step that kills its executor each time is given up after ten crashes', () =>
    inVirtualTime(async (_world, runtime) => {
      let attempts = 0
      let current = killableRuntime(runtime)
      const poison = (node) =>
        saga(node, 'poison', { version: 1, ttlMs }).step('a', {
          run: (_, { attempt }) => {
            attempts = attempt
            current.die()
            return new Promise(() => {})
          },
          compensate: () => {},
        })
      const watched = poison(await nodeOf(runtime))
      while ((await watched.find('1'))?.status !== 'ended') {
        current = killableRuntime(runtime)
        const doomed = poison(await nodeOf(current.runtime))
        runtime.tasks.spawn('doomed', async () => void (await doomed.begin({}, { id: '1' })))
        await sleep(runtime.timers, 2_000)
        current.die()
      }
      expect(attempts).toBe(11)
      expect((await watched.find('1'))?.end).toEqual({
        status: 'rolled-back',
        reason: 'step "a" failed: the executor was lost 11 times during this step',
      })
    }))
})

describe('an executor that is paused', () => {
  it('SG-6, G-4: finds on return that another has taken over, and is refused', () =>
    inVirtualTime(async (world, runtime) => {
      const events: string[] = []
      const calls: string[] = []
      const slow = (node, who: string, delayMs: number) => {
        const step = (name: string, ms: number) => ({
          run() {
            calls.push(`${who} ${name}`)
            return sleep(node.runtime.timers, ms)
          },
        })
        return saga(node, 'slow', { version: 1, ttlMs })
          .step('a', step('a', delayMs))
          .step('b', step('b', 20_000))
      }
      const sleeper = world.machine('machine').process('sleeper', async (own) => {
        const node = await nodeOf(own, { observe: [{ event: (name) => events.push(name) }] })
        await slow(node, 'sleeper', 300).begin({}, { id: '1' })
        await new Promise(() => {})
      })
      await sleep(runtime.timers, 100)
      sleeper.pause(5_000)
      const heir = await nodeOf(runtime)
      const taken = slow(heir, 'heir', 10)
      await heir.start()
      expect((await taken.wait('1')).status).toBe('committed')
      await sleep(runtime.timers, 10_000)
      expect(calls).toEqual(['sleeper a', 'heir a', 'heir b'])
      expect(events).toContain('sagaInterrupted')
      await heir.stop()
    }))
})

describe('a rolling deploy', () => {
  it('SG-7: instances end on the version they began with; what nobody knows is counted', () =>
    inVirtualTime(async (_world, runtime) => {
      const calls: string[] = []
      const define = (node, version: number, names: readonly string[], delayMs: number) => {
        const run = (name: string) => async () => {
          calls.push(`v${version} ${name}`)
          await sleep(runtime.timers, delayMs)
        }
        const start = saga(node, 'order', { version, ttlMs })
        return names.reduce((sofar, name) => sofar.step(name, { run: run(name) }), start)
      }
      const v1 = (node) => define(node, 1, ['reserve', 'charge'], 2_000)

      const old = await nodeOf(runtime)
      await v1(old).begin({}, { id: 'in flight' })
      await sleep(runtime.timers, 100)
      await old.stop({ drainMs: 0 }) // the first step is cut short, its outcome in doubt

      const events: string[] = []
      const sections = {}
      const observer = {
        event: (name) => events.push(name),
        snapshot(section, read) {
          sections[section] = read
          return () => {}
        },
      }
      const fresh = await nodeOf(runtime, { observe: [observer] })
      const orders = define(fresh, 2, ['check', 'reserve', 'charge'], 10)
      await fresh.start()
      expect((await orders.run({}, { id: 'new' })).status).toBe('committed')
      await sleep(runtime.timers, 20_000)
      expect((await orders.find('in flight'))?.status).toBe('running')
      expect(events.filter((name) => name === 'sagaUnclaimable')).toHaveLength(1)
      expect(await sections.sagas()).toMatchObject({ unclaimable: { 'order@1': 1 } })

      v1(fresh) // the new program brings the old definition along
      expect((await orders.wait('in flight')).status).toBe('committed')
      expect(calls.filter((call) => call.startsWith('v1'))).toEqual([
        'v1 reserve',
        'v1 reserve',
        'v1 charge',
      ])
      expect(calls.filter((call) => call.startsWith('v2'))).toHaveLength(3)
      await fresh.stop()
    }))
})

describe('shutdown', () => {
  it('lets the running step end, and hands the rest over at once', () =>
    inVirtualTime(async (_world, runtime) => {
      const calls: string[] = []
      const two = (node, who: string) => {
        const run = async (_: unknown, { id }: { id: string }) => {
          calls.push(`${who} ${id.split('~')[0]}`)
          await sleep(runtime.timers, 300)
        }
        return saga(node, 'two', { version: 1, ttlMs: 60_000 })
          .step('a', { run })
          .step('b', { run })
      }
      const records = await openUnreliableRecords(runtime)
      const [first, second] = [nodeOnRecords(runtime, records), nodeOnRecords(runtime, records)]
      await two(first, 'first').begin({}, { id: '1' })
      await sleep(runtime.timers, 100)
      const taken = two(second, 'second')
      await second.start()
      await first.stop({ drainMs: 10_000 })
      const startMs = runtime.clock.monotonicMs()
      await taken.wait('1')
      expect(runtime.clock.monotonicMs() - startMs).toBeLessThan(3_000)
      expect(calls).toEqual(['first two/1/a', 'second two/1/b'])
      await second.stop()
    }))

  it('G-8: ends the waits, and takes nothing more', () =>
    inVirtualTime(async (_world, runtime) => {
      const node = await nodeOf(runtime)
      const forever = saga(node, 'forever', { version: 1, ttlMs }).step('a', {
        run: () => new Promise(() => {}),
      })
      const end = forever.run({}, { id: '1' }).catch((error: unknown) => error)
      await sleep(runtime.timers, 100)
      await node.stop({ drainMs: 0 })
      expect(await end).toMatchObject({ outcome: 'unknown', cause: { code: 'closed' } })
      await expect(forever.begin({}, { id: '2' })).rejects.toMatchObject({ code: 'closed' })
    }))

  it('G-11: no more than `concurrency` at a time, and the rest in turn', () =>
    inVirtualTime(async (_world, runtime) => {
      let now = 0
      let peak = 0
      const node = await nodeOf(runtime)
      const busy = saga(node, 'busy', { version: 1, concurrency: 3 }).step('a', {
        run: async () => {
          now += 1
          peak = Math.max(peak, now)
          await sleep(runtime.timers, 50)
          now -= 1
        },
      })
      await Promise.all(Array.from({ length: 20 }, (_, index) => busy.run({}, { id: `${index}` })))
      expect(peak).toBe(3)
      await node.stop()
    }))
})
