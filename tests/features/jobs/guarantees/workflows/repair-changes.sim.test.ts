/** Repairs and forks after a deploy, and those that only the code can decide. */
import { refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { test } from '../virtual-time.ts'
import { begun } from './helpers.ts'
import { brokenFor, services } from './repair-helpers.ts'

describe.each(['retry', 'resume'])('%s', (command) => {
  const broken = brokenFor(command)

  for (const [change, name, version] of [
    ['version', 'old', 2],
    ['target', 'new', 1],
  ] as const) {
    test(`follows a new ${change} of a child that has finished nothing`, async (fixture) => {
      const { step, down, idCount } = services('ship')
      let child = workflow(fixture.node, 'old', {}, (_, flow) => step(flow, 'ship'))
      const { runs, repair } = await broken(fixture, (flow) => flow.run('child', child, 0))
      child = workflow(fixture.node, name, { version }, (_, flow) =>
        step(flow, 'pack')
          .then(() => step(flow, 'ship'))
          .then(() => 'new'),
      )
      await repair()
      down.clear()
      await repair()
      expect([(await runs.find('r')).result, idCount('ship')]).toEqual([
        'new',
        name === 'old' ? 1 : 2,
      ])
    })

    test(`refuses a new ${change} of a child that has paid, until it is guarded`, async (fixture) => {
      const { step, down, log } = services('ship')
      const code = (_, flow) => step(flow, 'pay').then(() => step(flow, 'ship'))
      const old = workflow(fixture.node, 'old', {}, code)
      const next = workflow(fixture.node, name, { version }, code)
      let choose = (_) => old
      const { runs, repair } = await broken(fixture, (flow) => flow.run('child', choose(flow), 0))
      down.clear()
      choose = () => next
      await expect(runs[command]('r')).rejects.toThrow('guard that change with flow.patched()')
      choose = (flow) => (flow.patched('next') ? next : old)
      expect([await repair(), log()]).toEqual(['completed', 'pay ship ship'])
    })
  }

  test('replaces a failed job with the one that the function calls now', async (fixture) => {
    const { call, log } = services('old')
    const jobs = ['old', 'new'].map((name) => {
      const made = job(fixture.node, name)
      made.consume((_, context) => call(name, context), { attemptsMax: 1 })
      return made
    })
    const { repair } = await broken(fixture, (flow) => flow.run('child', jobs[0], 0))
    jobs.shift()
    expect([await repair(), log()]).toEqual(['completed', 'old new'])
  })

  for (const fixed of ['code', 'input']) {
    test(`refuses a child that throws at a stored result, until its ${fixed} changes`, async (fixture) => {
      const lenient = { code: false, input: false }
      const check = workflow(fixture.node, 'check', {}, () => false)
      const child = workflow(fixture.node, 'child', {}, async (input, flow) => {
        if (!((await flow.run('check', check, 0)) || input || lenient.code)) throw new Error('no')
      })
      const { runs, repair } = await broken(fixture, (flow) =>
        flow.run('child', child, lenient.input),
      )
      await expect(runs[command]('r')).rejects.toThrow('stored result of its child "check"')
      lenient[fixed] = true
      expect(await repair()).toBe('completed')
    })
  }

  for (const failing of 'aAbB') {
    test(`keeps the rest of a loop that rethrows the error of ${failing}`, async (fixture) => {
      const { step, down, log } = services(failing)
      const { repair } = await broken(fixture, async (flow) => {
        const errors = []
        const handle = async (name) => {
          await step(flow, name)
          await step(flow, name.toUpperCase())
        }
        for (const name of 'abc') await handle(name).catch((error) => errors.push(error))
        if (errors.length > 0) throw errors[0]
      })
      down.clear()
      expect([await repair(), log().match(/c/gi)]).toEqual(['completed', ['c', 'C']])
    })
  }

  test('repeats a finally that shares a helper with its try, and reads the clock again', async (fixture) => {
    const { step, down, log } = services('db migrate')
    const { runs, repair } = await broken(fixture, async (flow) => {
      const later = async (name) => {
        await flow.sleep(`before ${name}`, 10)
        await step(flow, name)
      }
      try {
        await later('db migrate')
        return flow.now()
      } finally {
        flow.now()
        await later('db unlock')
      }
    })
    down.clear()
    const repairedAtMs = Math.floor(fixture.nowMs())
    await repair()
    expect(log()).toBe('db migrate db unlock db migrate db unlock')
    expect((await runs.find('r')).result).toBeGreaterThanOrEqual(repairedAtMs)
  })
})

describe('a fork', () => {
  for (const cutAfterMs of [0, 80]) {
    test(`that is resumed keeps the ids of a copied failure and its finally (${cutAfterMs} ms)`, async (fixture) => {
      const { step, down, log, idCount } = services('pay')
      const runs = await begun(fixture, async (flow) => {
        const own = flow.sleep('a', cutAfterMs).then(() => step(flow, 'cut'))
        const other = flow
          .sleep('b', 30)
          .then(() => step(flow, 'pay'))
          .finally(() => step(flow, 'close'))
        await Promise.allSettled([own, other])
        await other
      })
      await runs.fork('r', { before: 'cut', id: 'f' })
      await runs.wait('f')
      down.clear()
      await runs.resume('f')
      await runs.wait('f')
      expect(log()).toMatch(/cut pay close$/)
      expect(['pay', 'close'].map(idCount)).toEqual([1, 1])
    })
  }

  for (const kind of ['job', 'workflow', 'expired job', 'job that refused']) {
    test(`beside a failed ${kind} begins another only if that had no effect`, async (fixture) => {
      const { step, call } = services('pay')
      const paying = job(fixture.node, 'job', kind === 'expired job' ? { retainFailedMs: 1 } : {})
      const refuses = kind === 'job that refused'
      paying.consume((_, context) => (refuses ? refuse('no') : call('pay', context)), {
        attemptsMax: 1,
      })
      const child = workflow(fixture.node, 'child', {}, (_, flow) => step(flow, 'pay'))
      const runs = await begun(fixture, (flow) =>
        Promise.all([
          step(flow, 'cut'),
          flow.run('other', kind === 'workflow' ? child : paying, 0),
        ]),
      )
      await fixture.pass(2_000)
      const forking = runs.fork('r', { before: 'cut' })
      await (refuses ? forking : expect(forking).rejects.toThrow('child "other"'))
    })
  }

  for (const when of ['before', 'after']) {
    for (const order of ['rf', 'fr']) {
      test(`respects a compensation added ${when} it (${order})`, async (fixture) => {
        const { step, undo, log } = services()
        let options = {}
        const runs = await begun(fixture, async (flow) => {
          await step(flow, 'pay', options)
          await flow.waitForSignal('fail')
          return refuse('no')
        })
        if (when === 'before') options = undo('pay')
        await runs.fork('r', { before: 'fail', id: 'f' })
        await fixture.pass(500)
        options = undo('pay')
        const ends = []
        for (const id of order) {
          await runs.signal(id, 'fail')
          ends.push([(await runs.wait(id)).error.outcome, log()])
        }
        const left = ['unknown', 'pay']
        expect(ends).toEqual([left, when === 'before' ? ['not-applied', 'pay undo-pay'] : left])
        expect(fixture.events('workflowCompensationsLeft')).toHaveLength(when === 'before' ? 1 : 2)
      })
    }
  }

  const sleeps = {
    'until a time': [20, (flow, leftMs) => flow.sleep('nap', leftMs)],
    'in two parts': [
      20,
      (flow, leftMs) => flow.sleep('a', 5_000).then(() => flow.sleep('b', leftMs - 5_000)),
    ],
    'twice as long': [
      40,
      (flow, leftMs) => flow.sleep('a', leftMs).then(() => flow.sleep('b', leftMs)),
    ],
    'from a new reading': [20, (flow, _, atMs) => flow.sleep('nap', atMs - flow.now())],
    'for a constant time': [28, (flow) => flow.sleep('nap', 20_000)],
  }
  for (const [title, [seconds, sleep]] of Object.entries(sleeps)) {
    test(`of a fork sleeps ${title}, which neither original has started`, async (fixture) => {
      const { step, down } = services('cut')
      const fromMs = Math.floor(fixture.nowMs())
      const atMs = fromMs + 20_000
      const runs = await begun(fixture, async (flow) => {
        const leftMs = atMs - flow.now()
        for (const name of ['first', 'cut']) await step(flow, name)
        await sleep(flow, leftMs, atMs)
      })
      await fixture.pass(3_700)
      await runs.fork('r', { before: 'cut', id: 'f' })
      await fixture.pass(4_000)
      down.clear()
      await runs.fork('f', { before: 'cut', id: 'g' })
      await runs.wait('g')
      expect(Math.round((fixture.nowMs() - fromMs) / 1_000)).toBe(seconds)
    })
  }
})
