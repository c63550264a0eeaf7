/** Handles of children, signals between runs, cleanup and timeouts. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { HoldfastError, refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { z } from 'zod'
import { hang, test } from '../virtual-time.ts'

const day = 86_400_000

describe('a child that is begun', () => {
  test('has its id before its end, and exchanges signals with its parent', async ({ node }) => {
    const child = workflow(node, 'child', {}, async (_, flow) => {
      const got = await flow.waitForSignal('hurry')
      await flow.signal('answer', parent, flow.parentId, 'ready', got + 1)
      return flow.id
    })
    const parent = workflow(node, 'parent', {}, async (_, flow) => {
      const begun = await flow.begin('child', child, null)
      await flow.signal('hurry', child, begun.id, 'hurry', 1)
      const ready = await flow.waitForSignal('ready')
      await flow.sleep('nap', 5_000)
      const late = await flow
        .signal('late', child, begun.id, 'hurry', 1)
        .catch(({ code, outcome }) => [code, outcome])
      return [ready, begun.id === (await begun.result()), late, flow.parentId]
    })
    expect((await parent.run(null, { id: 'r' })).result).toEqual([
      2,
      true,
      ['not-running', 'not-applied'],
      undefined,
    ])
    expect((await parent.find('r')).steps.filter(({ kind }) => kind === 'child')).toHaveLength(1)
  })

  test('can have the name of an earlier one that has not ended', async ({ node }) => {
    const child = job(node, 'child')
    const parent = workflow(node, 'parent', {}, async (_, flow) => {
      for (const n of [1, 2, 3]) await flow.begin('child', child, n, { detached: true })
    })
    expect([(await parent.run(null)).status, (await child.stats()).waiting]).toEqual([
      'completed',
      3,
    ])
  })

  test('is begun again by an operator after its input was refused', async ({ node, pass }) => {
    let isValid = false
    const child = job(node, 'child', { schema: z.unknown().refine(() => isValid) })
    child.consume((_, { id }) => id)
    const parent = workflow(node, 'parent', {}, async (_, flow) => {
      await flow.step('charge', () => {}, { pivot: true })
      const begun = await flow.begin('child', child, 1)
      return begun.id === (await begun.result())
    })
    await parent.begin(null, { id: 'r' })
    await pass(1_000)
    isValid = true
    await parent.retry('r')
    await pass(1_000)
    expect((await parent.find('r')).result).toBe(true)
  })

  test('parks its parent for a misspelled signal or a bad option', async ({ node, pass }) => {
    const child = workflow(node, 'child', { signals: { go: z.number() } }, () => {})
    const bodies = {
      'no signal "og"': (flow) => flow.signal('send', child, 'id', 'og', 1),
      'id of workflow': (flow) => flow.signal('send', child, undefined, 'go', 1),
      priority: (flow) => flow.begin('child', child, null, { priority: -1 }),
    }
    const parent = workflow(node, 'parent', {}, (name, flow) => bodies[name](flow))
    for (const id of Object.keys(bodies)) await parent.begin(id, { id })
    await pass(1_000)
    for (const id of Object.keys(bodies))
      expect((await parent.find(id)).parked.reason).toContain(id)
  })

  test('throws at once if its input is refused', async ({ node }) => {
    const child = job(node, 'child', { schema: z.number() })
    const parent = workflow(node, 'parent', {}, (_, flow) =>
      flow.begin('child', child, 'x').catch(({ code }) => code),
    )
    expect((await parent.run(null)).result).toBe('schema-mismatch')
  })
})

describe('onCancel', () => {
  const define = (calls, goodbye) => (node) =>
    workflow(node, 'w', { ttlMs: 500 }, async (fails, flow) => {
      const call = (name) => () => void calls.push(name)
      flow.onCancel('first', (cleanup) => cleanup.step('last', call('last')))
      await flow.step('mail', call('welcome'), { compensate: call('undo') })
      flow.onCancel('second', async (cleanup) => {
        await cleanup.sleep('grace', 5_000)
        await cleanup.step('mail', goodbye ?? call('goodbye'))
      })
      if (fails) return refuse('no')
      await flow.waitForSignal('never')
    })

  test('runs after the compensations, last first, and survives a kill', async ({
    deploy,
    pass,
  }) => {
    const calls = []
    const first = await deploy(define(calls))
    await first.app.begin(false, { id: 'r' })
    await pass(500)
    await first.app.cancel('r')
    await pass(1_000)
    expect([calls, (await first.app.find('r')).status]).toEqual([
      ['welcome', 'undo'],
      'compensating',
    ])
    first.kill()
    const { app } = await deploy(define(calls))
    expect(await app.wait('r')).toEqual({ status: 'cancelled' })
    expect(calls).toEqual(['welcome', 'undo', 'goodbye', 'last'])
  })

  test('gets the end of a child, and counts an attempt that a kill interrupts', async ({
    deploy,
    pass,
  }) => {
    const seen = []
    function app(node) {
      const child = job(node, 'child')
      return workflow(node, 'w', { ttlMs: 500 }, async (_, flow) => {
        const begun = await flow.begin('child', child, null)
        flow.onCancel('bye', async (cleanup) => {
          const code = await begun.result().catch((error) => error.code)
          await cleanup.step('mail', ({ attempt }) => seen.push([code, attempt]) === 1 && hang())
        })
        await begun.result()
      })
    }
    const first = await deploy(app)
    await first.app.begin(null, { id: 'r' })
    await pass(500)
    await first.app.cancel('r')
    await pass(500)
    first.kill()
    await (await deploy(app)).app.wait('r')
    expect(seen).toEqual([
      ['cancelled', 1],
      ['cancelled', 2],
    ])
  })

  test('does not keep an unread request waiting', async ({ node, pass }) => {
    const runs = define([])(node)
    await runs.begin(false, { id: 'r' })
    const request = runs.ask('r', 'unread').catch(({ outcome }) => outcome)
    await pass(500)
    await runs.cancel('r')
    expect([await request, (await runs.find('r')).status]).toEqual(['not-applied', 'compensating'])
  })

  test('parks the run if a deploy removes it while it is half done', async ({ deploy, pass }) => {
    const first = await deploy(define([]))
    await first.app.begin(false, { id: 'r' })
    await pass(500)
    await first.app.cancel('r')
    await pass(500)
    await first.node.stop()
    const { app } = await deploy((node) =>
      workflow(node, 'w', {}, async (_, flow) => {
        await flow.step('mail', () => {}, { compensate() {} })
        await flow.waitForSignal('never')
      }),
    )
    await pass(6_000)
    expect((await app.find('r')).parked).toMatchObject({ expected: 'sleep "grace"' })
  })

  test('runs in the async context of its registration', async ({ node, pass }) => {
    const tenants = new AsyncLocalStorage()
    const seen = []
    const runs = workflow(node, 'w', {}, (_, flow) => {
      const note = () => seen.push(tenants.getStore())
      tenants.run('acme', () => flow.onCancel('bye', (cleanup) => cleanup.step('note', note)))
      return flow.waitForSignal('never')
    })
    await runs.begin(null, { id: 'r' })
    await pass(500)
    await runs.cancel('r')
    expect([await runs.wait('r'), seen]).toEqual([{ status: 'cancelled' }, ['acme']])
  })

  test('does not run after a failure', async ({ node }) => {
    const calls = []
    expect((await define(calls)(node).run(true)).status).toBe('failed')
    expect(calls).toEqual(['welcome', 'undo'])
  })

  test('parks the run if it fails, until an operator retries it', async ({ node, pass }) => {
    const calls = []
    const runs = define(calls, ({ attempt }) => (attempt === 1 ? refuse('no address') : undefined))(
      node,
    )
    await runs.begin(false, { id: 'r' })
    await pass(500)
    await runs.cancel('r')
    await pass(6_000)
    expect((await runs.find('r')).parked).toMatchObject({ cause: 'compensation', step: 'mail' })
    await runs.retry('r')
    expect([await runs.wait('r'), calls.at(-1)]).toEqual([{ status: 'cancelled' }, 'last'])
  })
})

describe('timeoutMs of a run', () => {
  const define = (undone) => (node) =>
    workflow(node, 'w', { timeoutMs: 10_000 }, async (kind, flow) => {
      await flow.step(
        'hold',
        () => {},
        kind === 'pivot' ? { pivot: true } : { compensate: () => undone.push(kind) },
      )
      if (kind === 'step')
        await flow.step(
          'slow',
          ({ signal }) =>
            new Promise((_, reject) =>
              signal.addEventListener('abort', () => reject(signal.reason)),
            ),
        )
      await flow.sleep('nap', kind === 'loop' ? 3_000 : 20_000)
      if (kind === 'loop') return flow.continueAsNew(kind)
    })

  test('compensates and fails it, whatever it is doing, unless it is past its pivot', async ({
    node,
    nowMs,
  }) => {
    const undone = []
    const runs = define(undone)(node)
    const fromMs = nowMs()
    const ends = await Promise.all(
      ['sleep', 'step', 'loop', 'pivot'].map(async (kind) => {
        const { status, error } = await runs.run(kind)
        return [error?.code ?? status, Math.round((nowMs() - fromMs) / 1_000)]
      }),
    )
    expect(ends).toEqual([...Array(3).fill(['deadline-exceeded', 10]), ['completed', 20]])
    expect(undone.sort()).toEqual(['loop', 'sleep', 'step'])
  })

  test('gives up a step that ignores its signal', async ({ node, nowMs }) => {
    const undone = []
    const runs = workflow(node, 'w', { timeoutMs: 2_000 }, (_, flow) =>
      flow.step('stuck', hang, { compensate: (result) => undone.push(result) }),
    )
    const fromMs = nowMs()
    const { error } = await runs.run(null)
    expect([error.code, Math.round((nowMs() - fromMs) / 1_000), undone]).toEqual([
      'deadline-exceeded',
      5,
      [undefined],
    ])
  })

  test('gives up the hung loser of a race after the function has returned', async ({ node }) => {
    const runs = workflow(node, 'w', { timeoutMs: 2_000 }, (_, flow) =>
      Promise.race([flow.step('stuck', hang), flow.sleep('nap', 500).then(() => 'late')]),
    )
    expect(await runs.run(null)).toEqual({ status: 'completed', result: 'late' })
  })

  test('ends with a pivot, also for later passes', async ({ node }) => {
    const runs = workflow(node, 'w', { timeoutMs: 1_000 }, async (isLater, flow) => {
      await flow.step('charge', () => {}, { pivot: !isLater })
      await flow.sleep('nap', 2_000)
      if (!isLater) return flow.continueAsNew(true)
    })
    expect((await runs.run(false)).status).toBe('completed')
  })

  test('needs no process at that time', async ({ deploy, pass }) => {
    const undone = []
    const first = await deploy(define(undone))
    await first.app.begin('sleep', { id: 'r' })
    await pass(500)
    first.kill()
    await pass(day)
    const { app } = await deploy(define(undone))
    expect([(await app.wait('r')).error.code, undone, (await app.find('r')).version]).toEqual([
      'deadline-exceeded',
      ['sleep'],
      1,
    ])
  })
})

describe('a step', () => {
  test('runs in the async context of its call, as do its retries and compensation', async ({
    node,
  }) => {
    const tenants = new AsyncLocalStorage()
    const seen = []
    const work = ({ attempt }) => {
      seen.push(tenants.getStore())
      if (attempt < 3) throw new Error('again')
    }
    const runs = workflow(node, 'w', {}, async (_, flow) => {
      const compensate = () => void seen.push(tenants.getStore())
      await tenants.run('acme', () => flow.step('a', work, { compensate, backoff: { baseMs: 80 } }))
      await flow.step('b', compensate)
      return refuse('no')
    })
    await runs.run(null)
    expect(seen).toEqual(['acme', 'acme', 'acme', undefined, 'acme'])
  })

  test('waits for as long as its error asks', async ({ node, nowMs }) => {
    const runs = workflow(node, 'w', {}, (_, flow) =>
      flow.step('call', ({ attempt }) => {
        if (attempt > 1) return nowMs()
        throw new HoldfastError('rate-limited', 'not-applied', 'later', {
          details: { retryAfterMs: 60_000 },
        })
      }),
    )
    const fromMs = nowMs()
    expect(Math.round(((await runs.run(null)).result - fromMs) / 1_000)).toBe(60)
  })

  test('that makes a flow call runs once in each process, until the code is fixed', async ({
    deploy,
    pass,
  }) => {
    let calls = 0
    const define = (hasBug) => (node) =>
      workflow(node, 'w', {}, (_, flow) =>
        flow.step('a', () => ++calls && hasBug && flow.sleep('nap', 1)),
      )
    const first = await deploy(define(true))
    await first.app.begin(null, { id: 'r' })
    await pass(45_000)
    expect([calls, (await first.app.find('r')).status]).toEqual([1, 'parked'])
    await first.node.stop()
    expect((await (await deploy(define(false))).app.wait('r')).status).toBe('completed')
  })

  test('whose TypeError is not caught fails the run', async ({ node }) => {
    const runs = workflow(node, 'w', {}, (_, flow) =>
      flow.step('a', () => null.city, { attemptsMax: 1 }),
    )
    expect(await runs.run(null)).toMatchObject({ status: 'failed', error: { name: 'TypeError' } })
  })
})
