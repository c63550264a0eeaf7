/** One repair continues every branch, wait and child that a failure has stopped. */
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { z } from 'zod'
import { test } from '../virtual-time.ts'
import { brokenFor, services } from './repair-helpers.ts'

describe.each(['retry', 'resume'])('%s of branches', (command) => {
  const broken = brokenFor(command)

  test('retries all that failed before a finally', async (fixture) => {
    const { step, down, log } = services('a', 'b', 'c')
    const { repair } = await broken(fixture, (flow) =>
      Promise.all([...'abc'].map((name) => step(flow, name))).finally(() => step(flow, 'end')),
    )
    down.clear()
    expect([await repair(), log()]).toEqual(['completed', 'a b c end a b c end'])
  })

  test('retries those that rethrew, once, and not one with a fallback', async (fixture) => {
    const { step, down, log } = services('a', 'b', 'c')
    const { repair } = await broken(fixture, (flow) =>
      Promise.all([
        ...[...'ab'].map((name) => step(flow, name).finally(() => step(flow, name.toUpperCase()))),
        step(flow, 'c').catch(() => step(flow, 'C')),
      ]),
    )
    expect(await repair()).toMatch(/failed|parked/)
    down.clear()
    expect([await repair(), log()]).toEqual(['completed', 'a b c A B C a b A B a b A B'])
  })

  test('does not retry the failure that led to the repaired step', async (fixture) => {
    const { step, down, log } = services('ship', 'refund')
    const { repair } = await broken(fixture, (flow) =>
      step(flow, 'ship').finally(() => step(flow, 'refund')),
    )
    down.clear()
    await repair()
    expect(log()).toBe('ship refund refund')
  })

  test('continues a sleep and a child that finally has aborted', async (fixture) => {
    const { step, down } = services('ship')
    const child = workflow(fixture.node, 'child', {}, (_, flow) => flow.sleep('nap', 1_000))
    const { repair } = await broken(fixture, async (flow) => {
      const over = new AbortController()
      const { signal } = over
      try {
        await Promise.all([
          step(flow, 'ship'),
          flow.sleep('nap', 1_000, { signal }),
          flow.run('child', child, 0, { signal }),
        ])
      } finally {
        over.abort()
        await flow.sleep('settle', 200)
      }
    })
    down.clear()
    expect(await repair()).toBe('completed')
  })

  for (const [next, expected] of [
    ['unlock', 'mail1 unlock mail1 unlock'],
    ['mail2', 'mail1 mail2 mail1 mail2'],
  ]) {
    test(`repeats cleanup behind a wrapped error, whatever its name (${next})`, async (fixture) => {
      const { step, down, log } = services('mail1')
      const { repair } = await broken(fixture, (flow) =>
        step(flow, 'mail1')
          .catch((cause) => Promise.reject(new Error('no', { cause })))
          .finally(() => step(flow, next)),
      )
      down.clear()
      expect([await repair(), log()]).toEqual(['completed', expected])
    })
  }
})

describe.each(['retry', 'resume'])('%s of a child workflow', (command) => {
  const broken = brokenFor(command)

  test('waits again after a timeout or a rejection', async (fixture) => {
    let id = ''
    const child = workflow(fixture.node, 'child', {}, async (_, flow) => {
      id = flow.id
      if (!(await flow.waitForSignal('vote', { timeoutMs: 1_000 }))) throw new Error('no')
    })
    const { runs, repair } = await broken(fixture, (flow) => flow.run('child', child, 0))
    expect(await repair()).toMatch(/failed|parked/)
    for (const vote of [false, true]) {
      await runs[command]('r')
      await fixture.pass(500)
      await child.signal(id, 'vote', vote)
      await fixture.pass(500)
    }
    expect((await runs.find('r')).status).toBe('completed')
  })

  test('passes a corrected input through the schema', async (fixture) => {
    const { call, log, idCount } = services('WRONG')
    const schema = z.string().transform((to) => to.toUpperCase())
    const child = workflow(fixture.node, 'child', { schema }, (to, flow) =>
      flow.step('mail', (context) => call('mail', context) && call(to, context), {
        attemptsMax: 1,
      }),
    )
    let to = 'wrong'
    const { repair } = await broken(fixture, (flow) => flow.run('child', child, to))
    to = 'right'
    await repair()
    expect([log(), idCount('mail')]).toEqual(['mail WRONG mail RIGHT', 1])
  })
})

describe('resume of a run that has begun a child', () => {
  const broken = brokenFor('resume')

  for (const end of ['expired', 'cancelled']) {
    test(`does not run a detached child that has since been ${end}`, async (fixture) => {
      const { step, call, down, log } = services('ship')
      const mail = job(fixture.node, 'mail', end === 'expired' ? { retainMs: 0 } : {})
      mail.consume((_, context) => call('mail', context))
      const { repair } = await broken(fixture, async (flow) => {
        await flow.begin('mail', mail, 0, { detached: true, delayMs: 3_000 })
        await step(flow, 'ship')
      })
      if (end === 'cancelled') await mail.cancelAll()
      await fixture.pass(5_000)
      down.clear()
      await repair()
      await fixture.pass(5_000)
      expect(log()).toBe(end === 'expired' ? 'ship mail ship' : 'ship ship')
    })
  }

  for (const when of ['before', 'after']) {
    test(`delivers a signal that it sends ${when} the failure`, async (fixture) => {
      const child = workflow(fixture.node, 'child', {}, (_, flow) => flow.waitForSignal('go'))
      let isFixed = false
      const { repair } = await broken(fixture, async (flow) => {
        const { id, result } = await flow.begin('child', child, 0, {
          delayMs: when === 'before' ? 3_500 : 0,
        })
        await flow.sleep('nap', 200)
        if (isFixed || when === 'before') await flow.signal('tell', child, id, 'go', 1)
        if (!isFixed) throw new Error('bug')
        return result()
      })
      isFixed = true
      expect(await repair()).toBe('completed')
    })
  }
})
