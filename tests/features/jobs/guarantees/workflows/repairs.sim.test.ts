/** `retry`, `resume` and `force` have their effect, and repeat no finished step under a new id. */
import { refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { aborted, nothing } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'
import { begun } from './helpers.ts'
import { brokenFor, services } from './repair-helpers.ts'

const refused = { code: 'cannot-resume', outcome: 'invalid' }

describe.each(['retry', 'resume'])('%s', (command) => {
  const broken = brokenFor(command)

  for (const [kind, wrap] of Object.entries({
    'with a cause': (cause) => new Error('no', { cause: new Error('inner', { cause }) }),
    'with a list of errors': (cause) => new AggregateError([cause], 'no'),
    'without a cause': () => new Error('no'),
  })) {
    test(`finds the step behind a catch that throws an error ${kind}`, async (fixture) => {
      const { step, down, log, idCount } = services('optional', 'ship')
      const { repair } = await broken(fixture, async (flow) => {
        await step(flow, 'optional').catch(nothing)
        await step(flow, 'ship').catch(async (error) => {
          await step(flow, 'alert')
          throw wrap(error)
        })
      })
      down.clear()
      expect(await repair()).toBe('completed')
      expect([log(), idCount('ship')]).toEqual(['optional ship alert ship', 1])
    })
  }

  test('retries every failure of allSettled at once', async (fixture) => {
    const { step, down, log } = services('a', 'c')
    const { repair } = await broken(fixture, async (flow) => {
      const ends = await Promise.allSettled([...'abcd'].map((name) => step(flow, name)))
      if (ends.some(({ status }) => status === 'rejected')) throw new Error('some have failed')
    })
    down.clear()
    expect([await repair(), log()]).toEqual(['completed', 'a b c d a c'])
  })

  test('runs finally again with its ids, and no step of another branch', async (fixture) => {
    const { step, down, log, idCount } = services('migrate')
    const { repair } = await broken(fixture, async (flow) => {
      const other = flow.sleep('pause', 50).then(() => step(flow, 'other'))
      try {
        await step(flow, 'migrate')
        await step(flow, 'verify')
      } finally {
        await step(flow, 'unlock')
        await other
      }
    })
    expect(await repair()).not.toBe('completed')
    down.clear()
    expect(await repair()).toBe('completed')
    expect(log()).toBe('migrate unlock other migrate unlock migrate verify unlock')
    expect(idCount('unlock')).toBe(1)
  })

  test('keeps the rest of a loop that collects its errors', async (fixture) => {
    const { step, down, log } = services('a', 'c')
    const { repair } = await broken(fixture, async (flow) => {
      const errors = []
      for (const name of 'abcd') await step(flow, name).catch((error) => errors.push(error))
      if (errors.length > 0) throw new AggregateError(errors, 'some have failed')
    })
    down.clear()
    expect([await repair(), log()]).toEqual(['completed', 'a b c d a c'])
  })

  test('continues a child, its own child and a job with their ids, as often as needed', async (fixture) => {
    const { step, call, down, log, idCount } = services('mail')
    const mail = job(fixture.node, 'mail', { retainMs: 0, retainFailedMs: 60_000 })
    mail.consume((_, context) => call('mail', context), { attemptsMax: 1 })
    const define = (name, next) =>
      workflow(fixture.node, name, { retainMs: 0, retainFailedMs: 60_000 }, async (_, flow) => {
        await step(flow, name)
        return (await flow.begin('next', next, 0)).result()
      })
    const child = define('pay', define('book', mail))
    const { runs, repair } = await broken(fixture, (flow) => flow.run('child', child, 0))
    expect(await repair()).not.toBe('running')
    down.clear()
    await repair()
    expect(await runs.find('r')).toMatchObject({ status: 'completed', result: 'mail' })
    expect([log(), idCount('mail')]).toEqual(['pay book mail mail mail', 1])
  })

  test('gives new ids only to the steps that a child has compensated', async (fixture) => {
    const { step, undo, down, log, idCount } = services('mail')
    const child = workflow(fixture.node, 'child', {}, async (_, flow) => {
      await step(flow, 'load')
      await step(flow, 'hold', undo('hold'))
      await step(flow, 'pay')
      await step(flow, 'mail')
    })
    const { repair } = await broken(fixture, (flow) => flow.run('child', child, 0))
    await repair()
    down.clear()
    expect(await repair()).toBe('completed')
    expect(log()).toBe(`load ${'hold pay mail undo-hold '.repeat(2)}hold pay mail`)
    expect(['hold', 'undo-hold', 'pay', 'mail'].map(idCount)).toEqual([3, 2, 1, 1])
  })

  for (const kind of ['child', 'signal']) {
    test(`refuses if a ${kind} of the child has built on a compensated step`, async (fixture) => {
      const { step, undo } = services('mail')
      const other = workflow(fixture.node, 'other', {}, nothing)
      await other.begin(0, { id: 'listener', delayMs: 60_000 })
      const child = workflow(fixture.node, 'child', {}, async (_, flow) => {
        const hold = await step(flow, 'hold', undo('hold'))
        await (kind === 'child'
          ? flow.run('book', other, hold)
          : flow.signal('book', other, 'listener', 'held', hold))
        await step(flow, 'mail')
      })
      const { runs } = await broken(fixture, (flow) => flow.run('child', child, 0))
      const message = expect.stringMatching(/"book" followed a compensated step.*before "child"/)
      await expect(runs[command]('r')).rejects.toMatchObject({ ...refused, message })
    })
  }

  test('keeps the rest of a loop that throws its first error', async (fixture) => {
    const { step, down, log } = services('mail:ada')
    const { repair } = await broken(fixture, async (flow) => {
      const errors = []
      for (const to of ['ada', 'bob'])
        await step(flow, `mail:${to}`).catch((error) => errors.push(error))
      if (errors.length > 0) throw errors[0]
    })
    down.clear()
    expect([await repair(), log()]).toEqual(['completed', 'mail:ada mail:bob mail:ada'])
  })

  test('lets a child that refused check again, with the same ids', async (fixture) => {
    const ids = []
    const child = workflow(fixture.node, 'child', {}, async (_, flow) =>
      (await flow.step('stock', ({ id }) => ids.push(id))) > 1 ? 'sold' : refuse('sold out'),
    )
    const { repair } = await broken(fixture, (flow) => flow.run('child', child, 0))
    expect([await repair(), ids]).toEqual(['completed', [ids[0], ids[0]]])
  })

  test('passes a corrected input to a child job', async (fixture) => {
    const { call, log, idCount } = services('wrong')
    const mail = job(fixture.node, 'mail')
    mail.consume((to, context) => call('mail', context) && call(to, context), { attemptsMax: 1 })
    let to = 'wrong'
    const { repair } = await broken(fixture, (flow) => flow.run('mail', mail, to))
    to = 'right'
    expect([await repair(), log(), idCount('mail')]).toEqual([
      'completed',
      'mail wrong mail right',
      1,
    ])
  })

  test('refuses to begin again a child that has expired', async (fixture) => {
    const { step } = services('mail')
    const child = workflow(fixture.node, 'child', { retainFailedMs: 1 }, (_, flow) =>
      step(flow, 'mail'),
    )
    const { runs } = await broken(fixture, (flow) => flow.run('child', child, 0))
    await expect(runs[command]('r')).rejects.toMatchObject(refused)
    expect(await runs.retryAll()).toBe(0)
    expect(fixture.events('workflowResumeRefused')).toHaveLength(command === 'retry' ? 1 : 0)
  })
})

describe('resume', () => {
  test('refuses after a compensation, and names the step', async (fixture) => {
    const { step, undo } = services('ship')
    const runs = await begun(fixture, (flow) =>
      step(flow, 'charge', undo('charge')).then(() => step(flow, 'ship')),
    )
    const message = expect.stringContaining('fork the run before "charge"')
    await expect(runs.resume('r')).rejects.toMatchObject({ ...refused, message })
    expect(await runs.resume('unknown')).toBe(false)
  })

  test('continues the children that the failure has cancelled', async (fixture) => {
    const { step, down, log } = services('ship')
    const child = workflow(fixture.node, 'child', {}, async (_, flow) => {
      await step(flow, 'pay')
      await flow.sleep('settle', 5_000)
      return step(flow, 'book')
    })
    const runs = await begun(fixture, (flow) =>
      Promise.all([
        flow.run('child', child, 0),
        flow.sleep('pack', 500).then(() => step(flow, 'ship')),
      ]),
    )
    await runs.wait('r')
    down.clear()
    expect(await Promise.all([runs.resume('r'), runs.resume('r')])).toEqual([true, false])
    expect(await runs.wait('r')).toEqual({ status: 'completed', result: ['book', 'ship'] })
    expect(log()).toBe('pay ship ship book')
  })

  test('gives a run that timed out a new deadline, and leaves a pause in place', async (fixture) => {
    const runs = await begun(fixture, (flow) => flow.sleep('long', 15_000), { timeoutMs: 10_000 })
    await runs.wait('r')
    await runs.pause()
    expect(await runs.resume('r')).toBe(true)
    expect(await runs.stats()).toMatchObject({ isPaused: true, running: 1 })
    await runs.resume()
    expect((await runs.wait('r')).status).toBe('completed')
  })

  test('of a child gives its result to the retry of its parent', async (fixture) => {
    const { step, down, log } = services('mail')
    const child = workflow(
      fixture.node,
      'child',
      { retainMs: 0, retainFailedMs: 60_000 },
      (_, flow) => step(flow, 'mail'),
    )
    const runs = await begun(fixture, (flow) =>
      step(flow, 'ship', { pivot: true }).then(() => flow.run('child', child, 0)),
    )
    down.clear()
    expect(await child.resume((await runs.find('r')).steps[1].child.id)).toBe(true)
    await fixture.pass(1_000)
    expect(await runs.retry('r')).toBe(true)
    expect([(await runs.wait('r')).result, log()]).toEqual(['mail', 'ship mail mail'])
  })
})

describe('force', () => {
  test('ends a run whose code is gone, cancels its attached children and frees its key', async ({
    node,
    deploy,
    pass,
  }) => {
    const unique = { key: 'customer' }
    const old = await deploy((on) => {
      const child = job(on, 'child')
      return workflow(on, 'w', {}, (_, flow) =>
        Promise.all([flow.run('a', child, 0), flow.run('b', child, 0, { detached: true })]),
      )
    })
    await old.app.begin(0, { id: 'r', unique })
    await pass(500)
    old.kill()
    const runs = workflow(node, 'w', { version: 2, concurrency: 0 }, nothing)
    expect([await runs.force('r', 'gone'), await runs.force('r', 'gone')]).toEqual([true, false])
    expect(await runs.wait('r')).toMatchObject({ error: { code: 'forced', outcome: 'unknown' } })
    expect(await job(node, 'child').stats()).toMatchObject({ cancelled: 1, waiting: 1 })
    expect((await runs.begin(0, { unique })).isNew).toBe(true)
  })

  test('aborts a running step, compensates nothing, and can be resumed', async (fixture) => {
    const { step, undo, call, log, idCount } = services()
    const runs = await begun(fixture, async (flow) => {
      await step(flow, 'charge', undo('charge'))
      await flow.step('ship', async (context) => {
        if (context.attempt === 1) await aborted(context.signal)
        call('ship', context)
      })
      await step(flow, 'mail')
    })
    await runs.force('r', 'stuck')
    await fixture.pass(2_000)
    expect([log(), fixture.events('jobLeaseLost')]).toEqual(['charge ship', []])
    await runs.resume('r')
    await runs.wait('r')
    expect([log(), idCount('ship')]).toEqual(['charge ship ship mail', 1])
  })
})

describe('the end of a parent', () => {
  for (const ending of ['return', 'throw', 'continue']) {
    test(`by ${ending} cancels an attached child that was skipped`, async (fixture) => {
      const child = workflow(fixture.node, 'child', {}, (_, flow) => flow.waitForSignal('never'))
      let hasChildren = true
      const runs = await begun(fixture, async (flow, isContinued) => {
        if (isContinued) return
        if (hasChildren) await flow.begin('attached', child, 0)
        if (hasChildren) await flow.begin('detached', child, 0, { detached: true })
        await flow.waitForSignal('paid')
        if (ending === 'throw') throw new Error('no')
        if (ending === 'continue') await flow.continueAsNew(1)
      })
      hasChildren = false
      await runs.signal('r', 'paid')
      await fixture.pass(500)
      expect(await runs.skip('r')).toBe(true)
      await runs.wait('r')
      await fixture.pass(500)
      expect(await child.stats()).toMatchObject({ cancelled: 1, running: 1 })
    })
  }

  for (const kind of ['step', 'job']) {
    for (const cause of ['cancel', 'abort']) {
      test(`after ${cause} compensates a ${kind} once it has returned`, async (fixture) => {
        const log = []
        const create = () => fixture.pass(12_000).then(() => void log.push('created'))
        const creating = job(fixture.node, 'create')
        creating.consume(create)
        const runs = await begun(fixture, async (flow) => {
          const decided = new AbortController()
          const options = { signal: decided.signal, compensate: () => void log.push('deleted') }
          const work =
            kind === 'step'
              ? flow.step('server', create, options)
              : flow.run('server', creating, 0, options)
          await Promise.race([work, flow.waitForSignal('withdrawn')])
          decided.abort()
        })
        await (cause === 'cancel' ? runs.cancel('r') : runs.signal('r', 'withdrawn'))
        expect((await runs.wait('r')).status).toBe(cause === 'cancel' ? 'cancelled' : 'completed')
        expect(log).toEqual(['created', 'deleted'])
      })
    }
  }

  for (const hasSuccessor of [false, true]) {
    test(`waits only for the lease of a crashed handler (another worker: ${hasSuccessor})`, async (fixture) => {
      const log = []
      const worker = await fixture.deploy((on) => job(on, 'create').consume(hang, { ttlMs: 7_000 }))
      const creating = job(fixture.node, 'create')
      const compensate = () => void log.push('deleted')
      const runs = await begun(fixture, (flow) => flow.run('server', creating, 0, { compensate }))
      await fixture.pass(1_000)
      worker.kill()
      if (hasSuccessor) creating.consume(() => void log.push('created'))
      await runs.cancel('r')
      await fixture.pass(2_000)
      expect(log).toEqual([])
      expect([(await runs.wait('r')).status, log]).toEqual(['cancelled', ['deleted']])
    })
  }
})
