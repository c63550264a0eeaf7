/** What a fork copies and leaves out. */
import { refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { errorOf, fail, range } from '../helpers.ts'
import { test } from '../virtual-time.ts'

const pivot = { pivot: true, attemptsMax: 1 }

/** Forks `r` into a run that no worker takes, and gives the names of its calls. */
async function copiedCalls(runs, before, number = 1) {
  await runs.pause()
  const { id } = await runs.fork('r', { before, number })
  return (await runs.find(id)).steps.map(({ name }) => name)
}

describe('the call of a fork', () => {
  test('is chosen by name and number, which also identify a repeat', async ({ node }) => {
    const runs = workflow(node, 'w', {}, async (_, flow) => {
      for (const name of 'abab') await flow.step(name, () => {})
    })
    await runs.run(null, { id: 'r' })
    await runs.run(null, { id: 'other' })
    expect(await copiedCalls(runs, 'b', 2)).toEqual(['a', 'b', 'a'])
    await runs.fork('r', { before: 'a', id: 'f' })
    expect(await runs.fork('r', { before: 'a', number: 1, id: 'f' })).toEqual({ id: 'f' })
    for (const [id, number] of [
      ['r', 2],
      ['other', 1],
    ]) {
      expect(await errorOf(runs.fork(id, { before: 'a', number, id: 'f' }))).toMatchObject({
        message: 'workflow "w" already has another run with the id "f"',
        details: { id: 'f' },
      })
    }
    expect((await errorOf(runs.fork('r', { before: 'a', number: 3 }))).message).toBe(
      'run "r" of workflow "w" has not stored a call "a" #3; its calls are "a", "b"',
    )
  })

  test('must be stored, and the error lists up to 20 that are', async ({ node }) => {
    const runs = workflow(node, 'w', {}, async (count, flow) => {
      for (const at of range(count)) await flow.step(`${at}`, () => {})
    })
    const twenty = range(20).map((at) => `"${at}"`)
    for (const [count, list] of [
      [0, 'none'],
      [20, twenty.join(', ')],
      [21, [...twenty, '…'].join(', ')],
    ]) {
      await runs.run(count, { id: `${count}` })
      expect((await errorOf(runs.fork(`${count}`, { before: 'x' }))).message).toBe(
        `run "${count}" of workflow "w" has not stored a call "x"; its calls are ${list}`,
      )
    }
  })

  test('is not a call of a cleanup, which the fork does not copy', async ({ node, pass }) => {
    const runs = workflow(node, 'w', {}, async (_, flow) => {
      flow.onCancel('tidy', (cleanup) => cleanup.step('tidy', () => {}))
      await flow.step('a', () => {})
      await flow.waitForSignal('go')
    })
    await runs.begin(null, { id: 'r' })
    await pass(300)
    await runs.cancel('r')
    await runs.wait('r')
    await expect(runs.fork('r', { before: 'tidy' })).rejects.toThrow(/its calls are "a", "go"$/)
    expect(await copiedCalls(runs, 'go')).toEqual(['a'])
  })
})

describe('a fork', () => {
  test('has the settings of the original, and a deadline from its own start', async (fixture) => {
    const { node, pass, nowMs, events } = fixture
    const runs = workflow(node, 'w', { version: 2, timeoutMs: 3_000 }, (_, flow) =>
      flow.waitForSignal('go'),
    )
    const settings = { group: 'g', priority: 5, tags: { a: 'b' } }
    await runs.begin('input', { id: 'r@1:x', ...settings })
    await runs.wait('r@1:x')
    const fromMs = nowMs()
    const newer = workflow(node, 'w', { version: 3 }, () => {})
    for (const _ of range(2)) await newer.fork('r@1:x', { before: 'go', id: 'f' })
    await pass(3_500)
    const fork = await runs.find('f')
    expect(fork).toMatchObject({
      ...settings,
      input: 'input',
      version: 2,
      forkOf: 'r@1:x',
      error: { code: 'deadline-exceeded' },
    })
    expect(Math.round((fork.endedAtMs - fromMs) / 500)).toBe(6)
    expect(events('workflowOperated')).toEqual([{ workflow: 'w', id: 'r@1:x', command: 'fork' }])
  })

  test('of a fork keeps the id of the parent, and is strict', async ({ node, deploy, pass }) => {
    const define = (names) => (on) => {
      const runs = workflow(on, 'w', {}, async (_, flow) => {
        for (const name of names) await flow.step(name, () => {})
        return flow.parentId
      })
      return { runs, parent: workflow(on, 'p', {}, (_, flow) => flow.run('c', runs, null)) }
    }
    const old = await deploy(define(['a', 'b']))
    await old.app.parent.run(null, { id: 'p' })
    let { id } = (await old.app.parent.find('p')).steps[0].child
    for (const _ of range(2)) {
      ;({ id } = await old.app.runs.fork(id, { before: 'b' }))
      expect((await old.app.runs.wait(id)).result).toBe('p')
    }
    await old.node.stop()
    const { runs } = define(['added', 'a', 'b'])(node)
    await runs.fork(id, { before: 'b', id: 'f' })
    await pass(500)
    expect((await runs.find('f')).parked).toMatchObject({ cause: 'code', expected: 'step "a"' })
  })

  test('copies a request that was read, and no other', async ({ node, pass }) => {
    const runs = workflow(node, 'w', {}, async (_, flow) => {
      const { payload, reply } = await flow.waitForRequest('a')
      reply()
      await flow.step('cut', () => {})
      return [payload, (await flow.waitForRequest('a', { timeoutMs: 200 }))?.payload]
    })
    await runs.begin(null, { id: 'r', delayMs: 200 })
    for (const payload of [1, 2]) runs.ask('r', 'a', payload).catch(() => {})
    expect((await runs.wait('r')).result).toEqual([1, 2])
    await pass(100)
    const { id } = await runs.fork('r', { before: 'cut' })
    expect((await runs.wait(id)).result).toEqual([1, undefined])
  })

  for (const stop of ['cancel', 'failure']) {
    test(`does not copy a ${stop} that came before its call was stored`, async ({ node, pass }) => {
      const runs = workflow(node, 'w', {}, async (_, flow) => {
        await Promise.all([
          flow.step('slow', () => pass(600)),
          flow.sleep('nap', 10).then(() => flow.id === 'r' && stop === 'failure' && fail()),
        ])
      })
      await runs.begin(null, { id: 'r' })
      await pass(300)
      if (stop === 'cancel') await runs.cancel('r')
      await runs.wait('r')
      const { id } = await runs.fork('r', { before: 'slow' })
      expect((await runs.wait(id)).status).toBe('completed')
    })
  }

  test('past a pivot starts at once, and cannot be cancelled', async ({ node, pass }) => {
    const runs = workflow(node, 'w', {}, async (_, flow) => {
      await flow.step('charge', () => {}, pivot)
      await flow.step('ship', () => {})
    })
    await runs.run(null, { id: 'r' })
    await runs.pause()
    await runs.fork('r', { before: 'ship', id: 'past' })
    await runs.fork('r', { before: 'charge', id: 'before' })
    expect(await runs.cancel('past')).toBe(false)
    expect((await runs.find('before')).status).toBe('waiting')
    await runs.resume()
    await pass(500)
    expect((await runs.find('past')).status).toBe('completed')
  })

  test('keeps the attempts of an ended step, and repeats one that has no result', async (fixture) => {
    const runs = workflow(fixture.node, 'w', {}, async (_, flow) => {
      await flow.step('flaky', ({ attempt }) => attempt > 1 || fail())
      await Promise.all([
        flow.step('open', fail, { backoff: { baseMs: 60_000, capMs: 60_000 } }),
        flow.step('refused', () => fixture.pass(500).then(() => refuse('no'))).catch(() => {}),
        flow.sleep('timer', 400),
        flow.sleep('nap', 200).then(() => flow.sleep('cut', 500)),
      ])
    })
    await runs.begin(null, { id: 'r' })
    await fixture.pass(2_000)
    await runs.pause()
    const { id } = await runs.fork('r', { before: 'cut' })
    expect((await runs.find(id)).steps).toMatchObject([
      { name: 'flaky', attempts: 2, errors: [{ attempt: 1 }] },
      { name: 'nap', status: 'completed' },
      { name: 'timer', status: 'completed' },
      { name: 'open', status: 'waiting', errors: [{ error: { outcome: 'unknown' } }] },
    ])
  })

  test('keeps concurrent steps in the order of their ends, and no dependent step', async (fixture) => {
    const runs = workflow(fixture.node, 'w', {}, async (_, flow) => {
      const step = (name, ms) => flow.step(name, () => fixture.pass(ms).then(() => name))
      await Promise.all([
        step('slow', 300),
        step('quick', 200).then(() => step('later', 0)),
        step('cut', 100).then(() => step('next', 0)),
      ])
    })
    await runs.run(null, { id: 'r' })
    expect(await copiedCalls(runs, 'cut')).toEqual(['quick', 'later', 'slow'])
  })

  test('can build on steps of a stopping run that it will not compensate', async (fixture) => {
    const runs = workflow(fixture.node, 'w', {}, async (_, flow) => {
      await flow.step('plain', () => {})
      await flow.step('refused', () => refuse('no'), { compensate() {} }).catch(() => {})
      await flow.step('copied', () => {}, { compensate() {} })
      await flow.step('own', () => {}, { compensate: () => refuse('stuck') })
      await flow.step('last', () => flow.id === 'first' || refuse('no'))
    })
    await runs.run(null, { id: 'first' })
    await runs.fork('first', { before: 'own', id: 'r' })
    await fixture.pass(500)
    expect(await copiedCalls(runs, 'own')).toEqual(['plain', 'refused', 'copied'])
    expect((await errorOf(runs.fork('r', { before: 'last' }))).message).toBe(
      'step "own" of run "r" was or will be compensated, so a fork cannot build on it; fork before "own"',
    )
  })

  for (const change of ['cancelled', 'retried']) {
    test(`is refused if it has the handle of a child that was ${change}`, async ({
      node,
      pass,
    }) => {
      const child = job(node, 'child')
      let tries = 0
      if (change === 'retried') child.consume(() => pass(200).then(() => tries++ || refuse('no')))
      const runs = workflow(node, 'w', {}, async (_, flow) => {
        await flow.step('charge', () => {}, pivot)
        const handle = await flow.begin('child', child, null)
        await flow.step('cut', () => {})
        await handle.result()
      })
      await runs.begin(null, { id: 'r' })
      await pass(1_000)
      if (change === 'retried') await runs.retry('r')
      else await child.cancelAll()
      await pass(1_000)
      await expect(runs.fork('r', { before: 'cut' })).rejects.toThrow(
        'child "child" was under way at that call, and has no result or was retried; fork before "child"',
      )
    })
  }
})
