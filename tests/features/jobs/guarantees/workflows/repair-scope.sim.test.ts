/** A repair leaves alone what a fallback or a fork has replaced, and what a caller was told had no effect. */
import { refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { createStoredWork } from '../../../../../src/tools/console/work/stored-work.ts'
import { errorOf, nothing, onExchange } from '../helpers.ts'
import { test } from '../virtual-time.ts'
import { brokenFor, services } from './repair-helpers.ts'

describe.each(['retry', 'resume'])('%s', (command) => {
  const broken = brokenFor(command)

  for (const [kind, pay] of Object.entries({
    'a fallback': (step) => step('card').catch(() => step('invoice')),
    'a fallback for several steps': (step) =>
      step('card')
        .then(() => step('receipt'))
        .catch(() => step('invoice')),
    'a fallback for a child': (step, run) => run().catch(() => step('invoice')),
    'a fallback for a step and a wait': (step, _, flow) =>
      step('card')
        .then(() => flow.waitForSignal('settled'))
        .catch(() => step('invoice')),
    'a fallback for a step and a wait for any message': (step, _, flow) =>
      step('card')
        .then(() => flow.waitForAny('outcome', { signals: ['settled'] }))
        .catch(() => step('invoice')),
    'a fallback for a step and a child with a handle': (step, _, flow, card) =>
      step('card')
        .then(() => flow.begin('receipt', card, 0))
        .catch(() => step('invoice')),
  })) {
    test(`keeps a failure that ${kind} has handled before the function threw`, async (fixture) => {
      const { step, call, down, log } = services('card')
      const card = job(fixture.node, 'card')
      card.consume((_, context) => call('card', context), { attemptsMax: 1 })
      const { runs, repair } = await broken(fixture, async (flow) => {
        const method = await pay(
          (name) => step(flow, name),
          () => flow.run('card', card, 0),
          flow,
          card,
        )
        await step(flow, 'mail')
        if (!down.has('fixed')) throw new RangeError(`cannot format ${method}`)
        return method
      })
      down.clear()
      expect(await repair()).not.toBe('completed')
      down.add('fixed')
      await repair()
      expect([(await runs.find('r')).result, log()]).toEqual(['invoice', 'card invoice mail'])
    })
  }

  test('keeps a handled failure of a run that release 0.4 has stopped', async (fixture) => {
    const { step, down, log } = services('card')
    await onExchange(fixture.node, (requests, _, send) => {
      const writes = requests.flatMap(({ exchange }) => exchange.writes)
      for (const entry of writes.flatMap(({ entries = [] }) => entries))
        entry.value = entry.value.replace(/,"isOwnError":true|,"keys":\[\](?=}$)/, '')
      return send()
    })
    const { repair } = await broken(fixture, async (flow) => {
      await step(flow, 'card').catch(() => step(flow, 'invoice'))
      if (down.size > 0) throw new Error('a bug')
    })
    down.clear()
    expect([await repair(), log()]).toEqual(['completed', 'card invoice'])
  })

  test('keeps a failure that the function has retried itself', async (fixture) => {
    let [calls, isFixed] = [0, false]
    const { repair } = await broken(fixture, async (flow) => {
      const charge = () => flow.step('charge', () => (++calls === 1 ? refuse('busy') : 'paid'))
      await charge().catch(charge)
      if (!isFixed) throw new Error('a bug')
    })
    isFixed = true
    expect([await repair(), calls]).toEqual(['completed', 2])
  })

  test('retries a failure that the function has reported, and checks later', async (fixture) => {
    const { step, down, log } = services('card')
    const { repair } = await broken(fixture, async (flow) => {
      const paid = await step(flow, 'card').catch(() => flow.step('alert', nothing))
      await step(flow, 'audit')
      if (!paid) throw new Error('not paid')
    })
    down.clear()
    expect([await repair(), log()]).toEqual(['completed', 'card audit card'])
  })
})

test('retryAll leaves a run whose fork may have done its work', async (fixture) => {
  const { step, down, log } = services('ship')
  const { runs, repair } = await brokenFor('retry')(fixture, (flow) => step(flow, 'ship'))
  await runs.fork('r', { before: 'first', id: 'f' })
  await fixture.pass(1_000)
  down.clear()
  expect(await runs.retryAll()).toBe(1)
  await fixture.pass(1_000)
  expect([(await runs.find('f')).status, log()]).toEqual(['completed', 'ship ship ship'])
  expect(await repair()).toBe('completed')
})

test('a bulk resume leaves the failures that someone has dealt with', async ({ node, pass }) => {
  const { step, down } = services('ship')
  const runs = workflow(node, 'order', {}, async (kind, flow) => {
    if (kind === 'parent') return flow.run('child', runs, 'child').catch(() => 'handled')
    if (kind === 'forced') await flow.sleep('pause', 5_000)
    return step(flow, 'ship', { pivot: kind === 'rolled-back' })
  })
  await node.start()
  for (const id of ['plain', 'parent', 'forced', 'rolled-back', 'forked'])
    await runs.begin(id, { id })
  await pass(1_000)
  await runs.force('forced', 'fraud')
  await runs.rollBack('rolled-back', 'not shipped')
  await runs.fork('forked', { before: 'ship' })
  await pass(1_000)
  down.clear()
  const resume = (target) =>
    createStoredWork(node).act({ kind: 'workflow', name: 'order', action: 'resume', ...target })
  expect(await resume({ filter: { status: 'failed' } })).toMatchObject({ applied: 1, skipped: 5 })
  expect((await runs.wait('plain')).status).toBe('completed')
  expect(await resume({ ids: ['forced', 'forked'] })).toMatchObject({ applied: 2 })
})

test('a resumed run handles a request that was not applied only if it is repeated', async (fixture) => {
  const { step, down } = services('open', 'check')
  const handled = []
  const { runs, repair } = await brokenFor('resume')(fixture, async (flow) => {
    await step(flow, 'open')
    await flow.sleep('pause', 5_000)
    await step(flow, 'check')
    for (;;) {
      const { payload, reply } = await flow.waitForRequest('pay')
      reply(await flow.step('pay', () => handled.push(payload)))
    }
  })
  const ask = (id) => runs.ask('r', 'pay', id, { id })
  down.delete('open')
  await repair()
  for (const error of await Promise.all(['a', 'b'].map((id) => errorOf(ask(id)))))
    expect(error).toMatchObject({ code: 'not-running', outcome: 'not-applied' })
  await fixture.pass(1_000)
  down.clear()
  expect([await repair(), handled]).toEqual(['running', []])
  expect([await ask('b'), await ask('b'), handled]).toEqual([1, 1, ['b']])
})

test('a child job cannot be retried after its compensation', async ({ node }) => {
  const { call, undo, down, log } = services('pay')
  const pay = job(node, 'pay')
  pay.consume((_, context) => call('pay', context), { attemptsMax: 1 })
  const runs = workflow(node, 'order', {}, (_, flow) => flow.run('pay', pay, 0, undo('pay')))
  await node.start()
  await runs.run(0, { id: 'r' })
  down.clear()
  const error = await errorOf(pay.retry((await runs.find('r')).steps[0].child.id))
  expect([error.code, log()]).toEqual(['cannot-resume', 'pay undo-pay'])
})

test('the console skips only the step that it has shown', async (fixture) => {
  const { step } = services('mail', 'ship')
  const { runs } = await brokenFor('retry')(fixture, async (flow) => {
    await step(flow, 'mail')
    await step(flow, 'ship')
  })
  const [work, { name }] = [createStoredWork(fixture.node), runs]
  const { parkedStep } = await work.show('workflow', name, 'r')
  for (const _ of ['first operator', 'second operator']) {
    await work.act({ kind: 'workflow', name, action: 'skip', ids: ['r'], step: parkedStep })
    await fixture.pass(1_000)
  }
  expect((await runs.find('r')).parked?.step).toBe('ship')
})
