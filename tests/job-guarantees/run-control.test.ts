/** Handles of children, signals between runs, cleanup, timeouts and forks. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { HoldfastError, refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { z } from 'zod'
import { hang, test } from './virtual-time.ts'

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

describe('fork', () => {
  function define(node) {
    const ids = { charge: [], ship: [], undo: [] }
    const runs = workflow(node, 'w', {}, async (_, flow) => {
      const token = flow.uuid()
      await flow.step('charge', ({ id }) => void ids.charge.push(id), {
        compensate: (_, { id }) => ids.undo.push(id),
      })
      const by = await flow.waitForSignal('approved')
      await flow.step('ship', ({ id }) => (ids.ship.push(id) === 2 ? undefined : refuse('no')))
      return [token, by]
    })
    return { runs, ids }
  }

  test('repeats a run from one call, with new ids, and leaves the original', async ({ node }) => {
    const { runs, ids } = define(node)
    await runs.signalOrBegin('r', 'approved', 'ada', null)
    await runs.wait('r')
    const fork = () => runs.fork('r', { before: 'ship', id: 'again' })
    expect([...(await Promise.all([fork(), fork()])), await fork()]).toEqual(
      Array(3).fill({ id: 'again' }),
    )
    expect((await runs.wait('again')).result).toEqual([expect.any(String), 'ada'])
    expect([ids.charge.length, new Set(ids.ship).size, ids.undo.length]).toEqual([1, 2, 1])
    await runs.wait((await runs.fork('again', { before: 'ship' })).id)
    expect([ids.undo, (await runs.find('r')).status]).toEqual([
      [ids.charge[0], ids.charge[0]],
      'failed',
    ])
  })

  test('refuses an unknown run, call or taken id', async ({ node }) => {
    const { runs } = define(node)
    await runs.signalOrBegin('r', 'approved', 'ada', null)
    await runs.wait('r')
    await expect(runs.fork('none', { before: 'ship' })).rejects.toThrow('has no id "none"')
    await expect(runs.fork('r', { before: 'pack' })).rejects.toThrow('"charge", "approved", "ship"')
    await expect(runs.fork('r', { before: 'ship', id: 'r' })).rejects.toMatchObject({
      code: 'id-reused',
    })
    await expect(runs.fork('r')).rejects.toMatchObject({ code: 'invalid-argument' })
  })

  test('keeps the result of a child whose handle it has', async ({ node, pass }) => {
    const child = job(node, 'child')
    child.consume((isHanging, { id }) => (isHanging ? hang() : pass(1_000).then(() => id)), {
      concurrency: 4,
    })
    const runs = workflow(node, 'w', {}, async (isHanging, flow) => {
      const begun = await flow.begin('child', child, isHanging)
      await flow.step('between', () => {})
      return begun.result()
    })
    await runs.begin(true, { id: 'open' })
    const end = await runs.run(false, { id: 'r' })
    expect(await runs.wait((await runs.fork('r', { before: 'between' })).id)).toEqual(end)
    await expect(runs.fork('open', { before: 'between' })).rejects.toThrow('fork before "child"')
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

  test('whose TypeError is not caught fails the run', async ({ node }) => {
    const runs = workflow(node, 'w', {}, (_, flow) =>
      flow.step('a', () => null.city, { attemptsMax: 1 }),
    )
    expect(await runs.run(null)).toMatchObject({ status: 'failed', error: { name: 'TypeError' } })
  })
})
