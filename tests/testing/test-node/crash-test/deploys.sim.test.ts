import { describe, expect, it } from 'vitest'
import { workflow } from '../../../../src/api/jobs.ts'
import { saga } from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/index.ts'
import { crashAtEveryStep } from '../../../../src/testing/test-node/crash-at-every-step.ts'

const day = 86_400_000
const failureOf = (scenario, options?) =>
  crashAtEveryStep(scenario, options).then(
    () => expect.unreachable('the crash test passed'),
    (error) => error,
  )

describe('redefine', () => {
  /** Waits in each way once. */
  function defineWaits(node, log) {
    const shipping = workflow(node, 'shipping', {}, (_, flow) => flow.sleep('drive', day))
    return workflow(node, 'order', { retainMs: 7 * day }, async (_, flow) => {
      const charge = ({ attempt }) => {
        if (attempt === 1) throw new Error('the bank is down')
      }
      await flow.step('charge', charge, { backoff: { baseMs: 60_000, capMs: 60_000 } })
      await flow.sleep('blink', 20)
      await flow.run('ship', shipping, null)
      await flow.waitForSignal('received')
      await flow.step('thank', () => void log.push(node))
      return 'done'
    })
  }

  const waits = (isDeployed) => () => {
    const [log, nodes] = [[], []]
    const define = (node) => {
      nodes.push(node)
      return { node, order: defineWaits(node, log) }
    }
    return {
      define,
      ...(isDeployed ? { redefine: define } : {}),
      async run({ order }, node) {
        const ended = order.run(null, { id: 'o1' }) // still pending, and not awaited, at most deploys
        await node.advance(2 * day)
        if ((await order.find('o1')).status !== 'completed')
          await order.signal('o1', 'received', true, { id: 's1' })
        return ended
      },
      check({ node }, end) {
        expect(end).toMatchObject({ status: 'completed', result: 'done' })
        expect(node).toBe(nodes.at(-1))
      },
    }
  }

  it('adds a point for each wait, and changes no other', async () => {
    const before = await crashAtEveryStep(waits(false))
    const { points } = await crashAtEveryStep(waits(true))
    expect(points.filter((point) => !point.startsWith('while'))).toEqual(before.points)
    expect(points.filter((point) => point.startsWith('while')).sort()).toEqual([
      'while `order` slept in `blink`',
      'while `order` waited for the child `ship`',
      'while `order` waited for the signal `received`',
      'while `order` waited to retry `charge`',
      'while `shipping` slept in `drive`',
    ])
  })

  const release =
    (oldCode, newCode, newOptions = {}) =>
    () => ({
      define: (node) => workflow(node, 'order', {}, oldCode),
      redefine: (node) => workflow(node, 'order', newOptions, newCode),
      run: (order) => order.begin(null, { id: 'o1' }),
      check: async (order) => (await order.find('o1')).status === 'completed',
    })
  const chargeAndShip = async (_, flow) => {
    await flow.step('charge', () => {})
    await flow.sleep('cooling-off', day)
    await flow.step('ship', () => {})
  }

  it('names the run that new code parks, and replays that point', async () => {
    const scenario = release(chargeAndShip, async (_, flow) => {
      await flow.step('pay', () => {})
      await flow.sleep('cooling-off', day)
    })
    const error = await failureOf(scenario)
    expect(error.point).toBe('after the result of `charge` was stored')
    expect(error.message).toMatch(
      /restarted with redefine: run "o1" of workflow "order" is parked with the cause `code`: .*charge/,
    )
    const only = 'while `order` slept in `cooling-off`'
    expect(await failureOf(scenario, { only })).toMatchObject({
      point: only,
      message: expect.stringContaining(`failed after a graceful deploy ${only}: run "o1"`),
    })
  })

  it('passes a change that flow.patched guards', async () => {
    const { points } = await crashAtEveryStep(
      release(chargeAndShip, async (_, flow) => {
        if (flow.patched('fraud-check')) await flow.step('screen', () => {})
        await chargeAndShip(_, flow)
      }),
    )
    expect(points).toHaveLength(7)
  })

  it('says that the new code lacks the version of a run', async () => {
    const error = await failureOf(release(chargeAndShip, chargeAndShip, { version: 2 }))
    expect(error.message).toContain('run "o1" of workflow "order" needs version 1')
  })

  it('lets a running step finish at a graceful deploy', async () => {
    let calls = 0
    const code = (_, flow) =>
      Promise.all([
        flow.sleep('pause', day),
        flow.step('slow', async () => {
          calls += 1
          await new Promise((resolve) => holder.node.runtime.timers.schedule(2_000, resolve))
        }),
      ])
    const holder = { node: undefined }
    const scenario = release(code, code)()
    const run = (order, node) => {
      holder.node = node
      return scenario.run(order)
    }
    await crashAtEveryStep(() => ({ ...scenario, run }), { only: 'while `order` slept in `pause`' })
    expect(calls).toBe(1)
  })

  it('deploys while a run waits for a request, for one of several, or to compensate again', async () => {
    const define = (node) =>
      workflow(node, 'order', {}, async (_, flow) => {
        const compensate = (_result, { attempt }) => {
          if (attempt === 1) throw new Error('the warehouse is down')
        }
        await flow.step('reserve', () => {}, { compensate })
        ;(await flow.waitForRequest('total')).reply(42)
        await flow.waitForAny('next', { signals: ['paid'], timeoutMs: day })
        return refuse('not paid')
      })
    const { points } = await crashAtEveryStep(() => ({
      define,
      redefine: define,
      async run(order, node) {
        await order.begin(null, { id: 'o1' })
        await node.advance(0)
        return order.ask('o1', 'total', null, { id: 'r1' })
      },
      check: async (order, total) => total === 42 && (await order.find('o1')).status === 'failed',
    }))
    expect(points.filter((point) => point.startsWith('while'))).toEqual([
      'while `order` waited for the request `total`',
      'while `order` waited in `next`',
      'while `order` waited to retry the compensation of `reserve`',
    ])
  })

  it('must be a function', async () => {
    const scenario = () => ({ ...release(chargeAndShip, chargeAndShip)(), redefine: 'v2' })
    expect(await failureOf(scenario)).toMatchObject({ code: 'invalid-argument' })
  })
})

describe('parked work', () => {
  const defineParking = (node) =>
    workflow(node, 'order', {}, async (_, flow) => {
      await flow.step('charge', () => {}, { pivot: true })
      await flow.step('ship', () => refuse('no such address'))
    })

  it.each(['begin', 'run'])('fails the test if run() calls %s', async (method) => {
    const error = await failureOf(() => ({
      define: defineParking,
      run: (order) => order[method](null, { id: 'o1' }),
      check() {},
    }))
    expect(error.name).toBe('CrashTestError')
    expect(error.message).toMatch(/run "o1" of workflow "order" is parked .*no such address/)
  })

  it('counts only at the end', async () => {
    const { points } = await crashAtEveryStep(() => ({
      define: defineParking,
      async run(order, node) {
        await order.begin(null, { id: 'o1' })
        await node.advance(day)
        expect(await order.skip('o1')).toBe(true)
      },
      check: async (order) => (await order.find('o1')).status === 'completed',
    }))
    expect(points).toHaveLength(6)
  })

  it('includes sagas', async () => {
    const error = await failureOf(() => ({
      define: (node) =>
        saga(node, 'order', { version: 1 })
          .step('charge', { run() {}, pivot: true })
          .step('ship', { run: () => refuse('no such address') }),
      run: (order) => order.begin(null, { id: 'o1' }),
      check() {},
    }))
    expect(error.message).toMatch(/transaction "o1" of "order" is parked: .*no such address/)
  })
})
