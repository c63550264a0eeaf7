/**
 * Sagas with large inputs and results: what is kept apart, and what no record can hold.
 */
import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import type { Observer } from '../../../../src/core/observability/observer.ts'
import { saga } from '../../../../src/features/transactions/saga/saga.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

type Event = Readonly<Record<string, unknown>>

/** Observes a node: `told.sagaStepFailed` has the fields of each such event. */
function listening(): { observe: Partial<Observer>[]; events: Record<string, Event[]> } {
  const events: Record<string, Event[]> = {}
  const event = (name: string, fields: Event = {}): void => {
    events[name] = [...(events[name] ?? []), fields]
  }
  return { observe: [{ event }], events }
}

describe('a large input', () => {
  it(
    'G-5: is the same or another one, also where it has a record of its own',
    withNode(async ({ node }) => {
      const trip = saga<string | object>(node, 'trip', { version: 1 }).step('a', {
        run: (input) => JSON.stringify(input).length,
      })
      await node.start()
      const long = 'ö'.repeat(200_000)
      const end = { status: 'committed', results: { a: 200_002 } }
      expect(await trip.run(long, { id: 't1' })).toEqual(end)
      expect(await trip.run(long, { id: 't1' })).toEqual(end)
      await trip.run('short', { id: 't2' })
      const reused = { code: 'id-reused' }
      await expect(trip.run(`${long}!`, { id: 't1' })).rejects.toMatchObject(reused)
      await expect(trip.run('short', { id: 't1' })).rejects.toMatchObject(reused)
      await expect(trip.run(long, { id: 't2' })).rejects.toMatchObject(reused)
      const one = { first: 'x'.repeat(5_000), second: 2 }
      await trip.run(one, { id: 't3' })
      expect((await trip.run({ second: 2, first: one.first }, { id: 't3' })).status).toBe(
        'committed',
      )
    }),
  )

  it(
    'expires with its saga, so that the id can be used with another input',
    withNode(async ({ node }) => {
      const trip = saga<string>(node, 'trip', { version: 1, retainMs: 10_000 }).step('a', {
        run: (input) => input[0],
      })
      await trip.run('x'.repeat(5_000), { id: 't1' })
      await sleep(node.runtime.timers, 60_000)
      expect((await trip.run('y'.repeat(5_000), { id: 't1' })).results).toEqual({ a: 'y' })
    }),
  )

  it(
    'stays for a new saga that takes the id just before it would expire',
    withNode(async ({ node }) => {
      const { timers } = node.runtime
      let failures = 0
      const trip = saga<string>(node, 'trip', { version: 1, retainMs: 10_000 }).step('a', {
        run: (input) => (failures-- > 0 ? Promise.reject(new Error('not yet')) : input.length),
        retry: { attemptsMax: 2, baseMs: 600_000, capMs: 600_000 },
      })
      const input = 'x'.repeat(5_000)
      await trip.run(input, { id: 't1' })
      await sleep(timers, 8_000)
      await trip.run(input, { id: 't1' }) // a repeat keeps the input for longer than the saga
      await sleep(timers, 4_000)
      failures = 1
      await trip.begin(input, { id: 't1' })
      const end = await Promise.race([trip.wait('t1'), sleep(timers, 700_000)])
      expect(end).toEqual({ status: 'committed', results: { a: 5_000 } })
    }),
  )
})

describe('a saga that outgrows its record', () => {
  it('G-11: turns back at once; each step ran once, and is undone once', () => {
    const { observe, events } = listening()
    return withNode(
      async ({ node }) => {
        const runs: string[] = []
        const undone: string[] = []
        const fat = saga<string>(node, 'fat', { version: 1 })
        for (let index = 0; index < 50; index += 1) {
          const step = `s${index}`
          fat.step(step, {
            run: () => {
              runs.push(step)
              return 'r'.repeat(16_300)
            },
            compensate: () => undone.push(step),
          })
        }
        await node.start()
        const end = await fat.run('i'.repeat(262_000), { id: 'x' })
        expect(end).toMatchObject({
          status: 'rolled-back',
          reason: expect.stringContaining('at most 786432'),
        })
        expect(runs).toHaveLength(32)
        expect(undone).toEqual([...runs].reverse())
        expect(events.sagaStepFailed).toHaveLength(1)
        expect(events.sagaInterrupted).toBeUndefined()
      },
      { observe },
    )()
  })

  it('G-11: past the pivot it waits for an operator', () => {
    const { observe, events } = listening()
    return withNode(
      async ({ node }) => {
        let runs = 0
        const fat = saga(node, 'fat', { version: 1 }).step('pay', {
          run: () => {
            runs += 1
            return 'r'.repeat(20_000)
          },
          pivot: true,
        })
        await node.start()
        await fat.begin({}, { id: 'x' })
        while ((await fat.find('x'))?.status !== 'parked') await sleep(node.runtime.timers, 50)
        expect(runs).toBe(1)
        expect(events.sagaParked).toMatchObject([{ error: expect.stringContaining('16384') }])
      },
      { observe },
    )()
  })
})
