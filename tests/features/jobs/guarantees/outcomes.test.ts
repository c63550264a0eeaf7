/** The outcome of a failure describes the whole step, job or run, and a parent compensates whatever may have had an effect. */
import { HoldfastError, isRefusal, refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { z } from 'zod'
import { fail, quickly } from './helpers.ts'
import { hang, test } from './virtual-time.ts'

const no = () => refuse('no', { why: 'sold out' })

/** Runs `child` under a parent that rethrows its error. */
async function asChild(node, child) {
  const seen = { isCompensated: false }
  const parent = workflow(node, 'parent', {}, (_, flow) =>
    flow
      .run('child', child, 0, {
        compensate: () => void Object.assign(seen, { isCompensated: true }),
      })
      .catch((error) => {
        const { outcome, details } = error
        Object.assign(seen, { isRefusal: isRefusal(error), outcome, details })
        throw error
      }),
  )
  await parent.run(0)
  for await (const { error } of child.list()) return { ...seen, stored: error.outcome }
}

const refusal = (outcome) => ({
  isRefusal: true,
  details: { why: 'sold out' },
  outcome,
  stored: outcome,
  isCompensated: outcome === 'unknown',
})

describe('a job that refuses', () => {
  const firstCalls = {
    'at once': [no, 'not-applied'],
    'after an error': [fail, 'unknown'],
    'after runLater': [({ runLater }) => runLater(0), 'unknown'],
    'with an unknown outcome': [
      () => new HoldfastError('refused', 'unknown', 'no', { details: no().details }),
      'unknown',
    ],
  }
  for (const [when, [first, outcome]] of Object.entries(firstCalls)) {
    test(`${when} is ${outcome}`, async ({ node }) => {
      const [child, calls] = [job(node, 'child'), [first, no]]
      child.consume((_, context) => calls.shift()(context), quickly)
      const outcomes = []
      child.on('failed', (event) => outcomes.push(event.outcome))
      expect(await asChild(node, child)).toEqual(refusal(outcome))
      expect(outcomes).toEqual([outcome])
    })
  }

  test('after a shutdown has interrupted it is unknown', async ({ node, deploy, pass }) => {
    const old = await deploy((on) => job(on, 'child').consume(hang))
    const ended = asChild(node, job(node, 'child'))
    await pass(1_000)
    await old.node.stop({ drainMs: 0 })
    await deploy((on) => job(on, 'child').consume(no))
    expect(await ended).toEqual(refusal('unknown'))
  })

  for (const [end, first] of Object.entries({ failure: fail, cancel: hang })) {
    test(`after a ${end} and a retry is unknown`, async ({ node, pass }) => {
      const [made, calls] = [job(node, 'j'), [first, no]]
      made.consume(() => calls.shift()(), { attemptsMax: end === 'cancel' ? 3 : 1 })
      await made.begin(0, { id: 'a' })
      await pass(100)
      await made.cancel('a')
      await made.retry('a')
      expect((await made.wait('a')).error).toMatchObject({ code: 'refused', outcome: 'unknown' })
    })
  }
})

describe('an input that a deploy makes invalid', () => {
  test('is unknown for a job that has run', async ({ node, deploy, pass }) => {
    const old = await deploy((on) => job(on, 'child').consume(hang, { ttlMs: 1_000 }))
    const ended = asChild(node, job(node, 'child'))
    await pass(1_000)
    old.kill()
    await deploy((on) => job(on, 'child', { schema: z.string() }).consume(hang))
    expect(await ended).toMatchObject({ stored: 'unknown', isCompensated: true, isRefusal: false })
  })

  test('parks a run that was interrupted in its first step', async ({ deploy, pass }) => {
    const define = (options) => (on) =>
      workflow(on, 'w', { ttlMs: 1_000, ...options }, (_, flow) => flow.step('a', hang))
    const old = await deploy(define({}))
    await old.app.begin(0, { id: 'r' })
    await pass(100)
    old.kill()
    const { app } = await deploy(define({ schema: z.string() }))
    await pass(60_000)
    expect((await app.find('r')).status).toBe('parked')
  })
})

describe('a run whose step refuses', () => {
  const before = {
    'a sleep': [(_, flow) => flow.sleep('a', 1), 'not-applied'],
    'a compensated step': [
      (_, flow) => flow.step('a', () => 1, { compensate() {} }),
      'not-applied',
    ],
    'a step that stays': [(_, flow) => flow.step('a', () => 1), 'unknown'],
    'a failed step': [(_, flow) => flow.step('a', fail, quickly).catch(() => {}), 'unknown'],
    continueAsNew: [(count, flow) => count === 0 && flow.continueAsNew(1), 'unknown'],
  }
  for (const [what, [first, outcome]] of Object.entries(before)) {
    test(`after ${what} is ${outcome}`, async ({ node }) => {
      const child = workflow(node, 'child', {}, async (input, flow) => {
        await first(input, flow)
        await flow.step('b', no)
      })
      expect(await asChild(node, child)).toEqual(refusal(outcome))
    })
  }

  test('is unknown if an operator skips a compensation', async ({ node, pass }) => {
    const made = workflow(node, 'w', {}, async (_, flow) => {
      await flow.step('a', () => 1, { compensate: no })
      await flow.step('b', no)
    })
    await made.begin(0, { id: 'r' })
    await pass(1_000)
    await made.skip('r')
    expect((await made.wait('r')).error.outcome).toBe('unknown')
  })

  test('is unknown if a deploy removes a compensation that is due', async ({ deploy, pass }) => {
    const define = (options) => (on) =>
      workflow(on, 'w', {}, async (_, flow) => {
        await flow.step('a', () => 1, options)
        await flow.step('b', no)
      })
    const old = await deploy(define({ compensate: no }))
    await old.app.begin(0, { id: 'r' })
    await pass(1_000)
    await old.node.stop()
    const { app } = await deploy(define({}))
    await app.retry('r')
    expect((await app.wait('r')).error.outcome).toBe('unknown')
  })

  test('on its second attempt gets a refusal whose outcome is unknown', async ({ node }) => {
    const calls = [fail, no]
    const made = workflow(node, 'w', {}, (_, flow) =>
      flow
        .step('a', () => calls.shift()(), quickly)
        .catch((error) => [isRefusal(error), error.outcome]),
    )
    expect((await made.run(0)).result).toEqual([true, 'unknown'])
  })
})

test("a function's own refusal says that its steps have left no effect", async ({ node }) => {
  const child = workflow(node, 'child', {}, (_, flow) => flow.step('look up', () => 1).then(no))
  expect(await asChild(node, child)).toEqual(refusal('not-applied'))
})

for (const stuck of ['first', 'second']) {
  test(`a crash in the ${stuck} step of onCancel compensates no step that never started`, async ({
    deploy,
    pass,
  }) => {
    const calls = []
    const define = (isStuck) => (on) =>
      workflow(on, 'w', { ttlMs: 1_000 }, async (_, flow) => {
        flow.onCancel('goodbye', async (cleanup) => {
          for (const name of ['first', 'second'])
            await cleanup.step(name, () => calls.push(name) && isStuck && name === stuck && hang())
        })
        await flow.step('slow', () => pass(500))
        await flow.step('a', () => calls.push('a'), { compensate: () => calls.push('undo') })
      })
    const draining = await deploy(define(false))
    await draining.app.begin(0, { id: 'r' })
    await pass(100)
    await draining.node.stop()
    await (await deploy((on) => workflow(on, 'w', { concurrency: 0 }, hang))).app.cancel('r')
    const crashing = await deploy(define(true))
    await pass(500)
    crashing.kill()
    expect((await (await deploy(define(false))).app.wait('r')).status).toBe('cancelled')
    expect(calls).toEqual(['first', stuck, 'second'])
  })
}

test('the error of a run that stops waiting has the id of its job', async ({
  node,
  deploy,
  pass,
}) => {
  const { node: web } = await deploy(() => {})
  const errorOf = (options) =>
    job(web, 'export')
      .run(1, options)
      .catch((error) => error)
  const abort = new AbortController()
  const { id } = await job(node, 'export').begin(1, { unique: { key: 'k' } })
  const pending = [
    errorOf({ signal: abort.signal }),
    errorOf({ signal: abort.signal, unique: { key: 'k' } }),
    errorOf({ id: 'a' }),
    errorOf({ id: 'b' }),
  ]
  await pass(1_000)
  abort.abort()
  await pass(1_000)
  await web.stop()
  const [generated, ...others] = await Promise.all(pending)
  expect(others).toMatchObject([
    { code: 'cancelled', outcome: 'unknown', details: { id } },
    { code: 'closed', outcome: 'unknown', details: { id: 'a' } },
    { code: 'closed', outcome: 'unknown', details: { id: 'b' } },
  ])
  expect(await job(node, 'export').find(generated.details.id)).toMatchObject({ input: 1 })
})
