import { describe, expect, it } from 'vitest'
import { job, workflow } from '../../../src/api/jobs.ts'
import { queue, topic } from '../../../src/api/messaging.ts'
import { saga } from '../../../src/api/transactions.ts'
import { refuse } from '../../../src/index.ts'
import { crashAtEveryStep } from '../../../src/testing/test-node/crash-at-every-step.ts'

const features = {
  workflow: (node, charge) => {
    const checkout = workflow(node, 'checkout', { version: 1 }, async (_order, flow) => {
      await flow.step('charge', ({ id }) => charge(id))
      await flow.sleep('cooling-off', 86_400_000)
      await flow.step('ship', () => {})
    })
    return () => checkout.run({}, { id: 'o1' })
  },
  job: (node, charge) => {
    const charging = job(node, 'charge')
    charging.consume((_order, { id }) => charge(id))
    return () => charging.begin({}, { id: 'o1' })
  },
  saga: (node, charge) => {
    const checkout = saga(node, 'checkout', { version: 1 }).step('charge', {
      run: (_order, { id }) => charge(id),
      pivot: true,
    })
    return () => checkout.run({}, { id: 'o1' })
  },
  queue: (node, charge) => {
    const charges = queue(node, 'charge')
    charges.consume((_order, { id }) => charge(id), { concurrency: 1 })
    return () => charges.send({}, { id: 'o1' })
  },
  topic: (node, charge) => {
    const charges = topic(node, 'charge')
    charges.group('bank').consume((_order, { id }) => charge(id), { concurrency: 1 })
    return () => charges.send({}, { id: 'o1', key: 'ann' })
  },
}

const scenarioOf = (define, usesKey) => () => {
  const charges = []
  async function charge(key) {
    await new Promise((resolve) => setTimeout(resolve, 1))
    if (!usesKey || !charges.includes(key)) charges.push(key)
  }
  return {
    define: (node) => define(node, charge),
    run: (begin) => begin(),
    check: () => expect(charges).toHaveLength(1),
  }
}

describe.each(Object.entries(features))('a %s', (_name, define) => {
  it('charges twice without an idempotency key', async () => {
    const error = await crashAtEveryStep(scenarioOf(define, false)).catch((thrown) => thrown)
    expect(error.message).toMatch(
      /crashed after (the handler of )?`charge` ran, before its result was stored: expected/,
    )
    expect(error.message).toContain(`{ only: "${error.point}" }`)
    await expect(
      crashAtEveryStep(scenarioOf(define, false), { only: error.point }),
    ).rejects.toMatchObject({ point: error.point })
  })

  it('passes with the key', async () => {
    const { points } = await crashAtEveryStep(scenarioOf(define, true))
    expect(points.length).toBeGreaterThanOrEqual(2)
  })
})

it('crashes around compensations, and repeats a run that sends a signal', async () => {
  const { points } = await crashAtEveryStep(() => {
    const reserved = new Set()
    return {
      define: (node) =>
        workflow(node, 'expense', { version: 1 }, async (_claim, flow) => {
          await flow.step('reserve', () => void reserved.add(1), {
            compensate: () => void reserved.delete(1),
          })
          await flow.waitForSignal('rejected')
          return refuse('rejected')
        }),
      async run(expense) {
        await expense.begin({}, { id: 'c1' })
        await expense.signal('c1', 'rejected', true, { id: 's1' })
        return expense.wait('c1')
      },
      check: (_expense, end) => end.status === 'failed' && reserved.size === 0,
    }
  })
  expect(points).toEqual(
    ['`reserve`', 'the compensation of `reserve`'].flatMap((name) => [
      `before ${name} ran`,
      `after ${name} ran, before its result was stored`,
      `after the result of ${name} was stored`,
    ]),
  )
})

it('runs no code of the dead process after the restart', async () => {
  const late = []
  const { points } = await crashAtEveryStep(() => {
    let latest: unknown
    const done = new Set()
    return {
      define(node) {
        latest = node
        const audit = queue(node, 'audit')
        const work = job(node, 'work')
        const handler = async (ms) => {
          await new Promise((resolve) => setTimeout(resolve, ms))
          if (node !== latest) late.push(ms)
          await audit.send(ms)
          if (node !== latest) late.push(ms)
          done.add(ms)
        }
        work.consume(handler, { concurrency: 2 })
        return work
      },
      run: (work) => Promise.all([1, 20].map((ms) => work.run(ms, { id: `j${ms}` }))),
      check: () => done.size === 2,
    }
  })
  expect(late).toEqual([])
  expect(points).toContain('in the handler of `work`, after send() of queue "audit" (#2)')
})

it('passes neither a scenario that does nothing nor a check that returns false', async () => {
  const idle = () => ({
    define: (node) => queue(node, 'mails'),
    run: (mails) => mails.send(1),
    check() {},
  })
  await expect(crashAtEveryStep(idle)).rejects.toThrow(/ran no handler or step/)
  const wrong = () => ({ ...scenarioOf(features.job, true)(), check: async () => false })
  await expect(crashAtEveryStep(wrong)).rejects.toThrow(
    'check failed without any crash: it returned false',
  )
  await expect(crashAtEveryStep(scenarioOf(features.job, true), { only: 'never' })).rejects.toThrow(
    /was not reached/,
  )
})

it('covers runs that take turns with a key, one of which keeps it for ever', async () => {
  await crashAtEveryStep(() => {
    const entered = new Set()
    return {
      define: (node) =>
        workflow(node, 'turn', {}, (stayMs, flow) =>
          flow.exclusive('till', async () => {
            await flow.step('enter', () => void entered.add(flow.id))
            await (stayMs ? flow.sleep('stay', stayMs) : flow.waitForSignal('never'))
          }),
        ),
      run: (turns) =>
        turns.beginAll([86_400_000, 0, 1].map((input) => ({ id: `${input}`, input }))),
      check: () => expect([...entered]).toEqual(['86400000', '0']),
    }
  })
})
