import { AsyncLocalStorage } from 'node:async_hooks'
import { expect, it } from 'vitest'
import { aggregation, count, tumbling } from '../../../../src/api/compute.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { topic } from '../../../../src/api/messaging.ts'
import { OutcomeUnknownError } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { aggregate } from '../../../../src/features/events/event-sourcing/aggregate.ts'
import { projection } from '../../../../src/features/events/event-sourcing/projection/projection.ts'
import { eventRecorder } from '../../../../src/testing/event-recorder.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'

const counter = { initial: 0, apply: (sum, event) => sum + event }

function projecting(name, body) {
  const { events, observer } = eventRecorder()
  const test = async ({ node }) => {
    const from = aggregate(node, 'counter', counter)
    for (const n of [1, 2, 3]) await from.run('ann', () => [n], { id: `n${n}` })
    const connection = userDatabase()
    const define = (apply) => projection(node, 'sums', { from, into: sqlite(connection), apply })
    await body({ node, define, connection, events, wait: (ms) => sleep(node.runtime.timers, ms) })
  }
  it(name, withNode(test, { observe: [observer] }))
}

projecting(
  'a projection that has killed five processes pauses, then names each command before it applies it',
  async ({ node, define, connection, events, wait }) => {
    const marks = () =>
      connection.prepare(`SELECT id FROM holdfast_projection WHERE role = 'crashes'`).all()
    const named = []
    await define(() => void named.push(marks()[0].id))
      .wait('1', { timeoutMs: 100 })
      .catch(() => {})
    connection.exec(`INSERT INTO holdfast_projection (projection, role, generation, version, tables, id)
    VALUES ('crashes of version 1 of test/sums', 'crashes', 5, 0, '', 'command n2 of ann')`)
    const startMs = node.runtime.clock.monotonicMs()
    await node.start()
    await wait(9_000)
    expect(named, `after ${node.runtime.clock.monotonicMs() - startMs} ms`).toEqual([])
    await wait(3_000)
    expect(named).toEqual([1, 2, 3].map((n) => `command n${n} of ann`))
    expect(marks()).toEqual([])
    expect(events.filter(({ task }) => task)).toMatchObject([
      { name: 'crashLoopPaused', crashes: 5, suspect: 'command n2 of ann' },
      { name: 'backgroundRecovered' },
    ])
  },
)

projecting(
  'an unknown outcome inside apply names its command',
  async ({ node, define, events, wait }) => {
    define((_tx, n) => {
      if (n === 2) throw new OutcomeUnknownError('another service did not answer')
    })
    await node.start()
    await wait(20_000)
    expect(events.find(({ name }) => name === 'projectionBlocked')).toMatchObject({ id: 'n2' })
    expect(events.map(({ name }) => name)).not.toContain('crashLoopPaused')
  },
)

projecting(
  'an event does not see the async context of the event before it',
  async ({ node, define, wait }) => {
    const tenant = new AsyncLocalStorage()
    const seen = []
    define((_tx, n) => {
      seen.push(tenant.getStore())
      tenant.enterWith(n)
    })
    await node.start()
    await wait(1_000)
    tenant.disable()
    expect(seen).toEqual([undefined, undefined, undefined])
  },
)

it(
  'an aggregation that kills its process pauses after five deaths',
  withNode(async ({ node, world }) => {
    const { events, observer } = eventRecorder()
    const { timers } = node.runtime
    let deaths = 0
    const service = world.process(
      'service',
      async (own) => {
        const from = topic(own, 'sales', { partitions: 1 })
        await from.send(1, { id: 'poison' })
        function value() {
          deaths += 1
          service.kill()
          timers.schedule(100, () => service.restart())
        }
        const window = tumbling({ sizeMs: 1_000 })
        aggregation(own, 'totals', {
          from,
          at: Number,
          value,
          summary: count(),
          window,
          lateMaxMs: 0,
          ttlMs: 1_000,
        })
        await own.start()
      },
      { observe: [observer] },
    )
    const paused = () => events.find(({ name }) => name === 'crashLoopPaused')
    for (let second = 0; second < 60 && !paused(); second++) await sleep(timers, 1_000)
    await sleep(timers, 5_000)
    expect([deaths, paused()?.crashes]).toEqual([5, 5])
    service.kill()
  }),
)
