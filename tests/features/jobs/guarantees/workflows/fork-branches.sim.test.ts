/** A fork keeps the results and timers of branches that do not depend on its call. */
import { refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { errorOf } from '../helpers.ts'
import { test } from '../virtual-time.ts'

/** Runs `r`, in which steps named `bad…` are refused. `fork` gives the work that a fork then does. */
async function prepare({ node, pass, deploy }, body) {
  const ran = []
  const runs = workflow(node, 'w', {}, (_, flow) => {
    const step = (name, ms = 0, options = {}) => {
      const work = async () => {
        if (ms > 0) await pass(ms)
        if (flow.id === 'r' && name.startsWith('bad')) return refuse('no')
        return ran.push(name) && `${name} after ${ms} by ${flow.id}`
      }
      return flow.step(name, work, options)
    }
    return body(step, flow)
  })
  await runs.begin(null, { id: 'r' })
  await pass(1_000)
  const { app: withoutCode } = await deploy((on) =>
    workflow(on, 'w', { version: 9, concurrency: 0 }, () => {}),
  )
  async function fork(before, from = runs, id = 'r') {
    ran.length = 0
    const forked = await from.fork(id, { before })
    await pass(2_000)
    const { status, result, parked } = await runs.find(forked.id)
    expect([status, parked]).toEqual(['completed', undefined])
    return { ...forked, ran: ran.toSorted(), result }
  }
  return { runs, withoutCode, fork }
}

describe('a fork with parallel branches', () => {
  test('repeats its own branch, failed calls, and what follows the join', async (fixture) => {
    const { fork, withoutCode, runs } = await prepare(fixture, async (step) => {
      const branch = (name, ms) => step(name, ms).then(() => step(`after ${name}`, 10))
      await Promise.allSettled([branch('a', 50), branch('bad', 0), branch('bad too', 20)])
      await step('join')
    })
    const first = await fork('bad')
    expect(first.ran).toEqual(['after bad', 'after bad too', 'bad', 'bad too', 'join'])
    expect((await fork('a', runs, first.id)).ran).toEqual(['a', 'after a', 'join'])
    expect(await errorOf(fork('bad', withoutCode))).toMatchObject({
      outcome: 'invalid',
      message: expect.stringContaining('step "after a", step "join"; call fork() in a process'),
    })
  })

  test('needs no code for a sequence, or for branches that ended first', async (fixture) => {
    const { fork, withoutCode } = await prepare(fixture, async (step, flow) => {
      await step('first')
      const other = step('a', 10).then(async () => [flow.uuid(), await step('b', 10)])
      return (await Promise.all([other, step('slow', 200, { compensate() {} })]))[0]
    })
    expect((await fork('first', withoutCode)).ran).toEqual(['a', 'b', 'first', 'slow'])
    expect(await fork('slow', withoutCode)).toMatchObject({
      ran: ['slow'],
      result: (await withoutCode.find('r')).result,
    })
  })

  test('keeps children, signals, timers, handled failures and values, whatever their numbers', async (fixture) => {
    const child = job(fixture.node, 'child')
    child.consume((_, { id }) => id)
    const { runs, fork } = await prepare(fixture, async (step, flow) => {
      const other = async () => [
        await flow.sleep('nap', 50).then(() => flow.uuid()),
        await step('notify', 2),
        await flow.waitForSignal('go'),
        await flow.run('run', child, null),
        await (await flow.begin('begin', child, null)).result(),
        await step('bad').catch(() => step('fallback')),
      ]
      const own = step('cut').then(() => flow.uuid() && step('notify', 1))
      return (await Promise.all([other(), own]))[0]
    })
    await runs.signal('r', 'go', 'late')
    const { result } = await runs.wait('r')
    expect(await fork('cut')).toMatchObject({ ran: ['cut', 'notify'], result })
  })

  test('keeps the tasks of a pool that had waited for its slot', async (fixture) => {
    const { fork } = await prepare(fixture, async (step) => {
      const tasks = [...'abcde']
      const drain = async (ms) => {
        for (let task = tasks.shift(); task; task = tasks.shift()) await step(task, ms)
      }
      await Promise.all([drain(10), drain(25)])
    })
    expect((await fork('a')).ran).toEqual(['a'])
  })

  for (const ms of [20, 300]) {
    test(`runs a race against a timer again, if the step took ${ms} ms of 100`, async (fixture) => {
      const { fork } = await prepare(fixture, async (step, flow) => {
        const won = await Promise.race([
          step('cut', flow.id === 'r' ? ms : 20),
          flow.sleep('limit', 100),
        ])
        await step(won ? 'next' : 'give up', 300)
      })
      expect((await fork('cut')).ran).toEqual(['cut', 'next'])
    })
  }

  test('waits again for a signal that lost its race, and keeps the branch beside that race', async (fixture) => {
    const { fork } = await prepare(fixture, (step, flow) =>
      Promise.all([
        Promise.race([flow.waitForSignal('cut'), flow.sleep('limit', 50)]).then(() => step('next')),
        flow.sleep('nap', 200).then(() => step('other')),
      ]),
    )
    expect((await fork('cut')).ran).toEqual(['next'])
  })

  test('is refused if finished work follows a compensated step', async (fixture) => {
    const { fork } = await prepare(fixture, (step) =>
      Promise.all([
        step('bad', 200, { compensate() {} }),
        step('reserve', 10, { compensate() {} }).then(() => step('mail')),
      ]),
    )
    await expect(fork('bad')).rejects.toThrow('may not depend on it: step "mail"; resume')
  })

  test('keeps a detached child that has finished after the original', async (fixture) => {
    const child = job(fixture.node, 'child')
    child.consume(() => fixture.pass(300))
    const { fork } = await prepare(fixture, (step, flow) =>
      Promise.all([step('bad', 50), flow.run('other', child, null, { detached: true })]),
    )
    expect((await fork('bad')).ran).toEqual(['bad'])
  })

  test('is refused if it would restart a child with finished steps', async (fixture) => {
    const child = workflow(fixture.node, 'child', {}, (_, flow) =>
      flow.step('pay', () => {}).then(() => flow.waitForSignal('never')),
    )
    const { fork, withoutCode, runs } = await prepare(fixture, (step, flow) =>
      Promise.all([step('bad', 500), flow.run('other', child, null)]),
    )
    for (const from of [runs, withoutCode])
      await expect(fork('bad', from)).rejects.toThrow('step "pay" of child "other"')
  })
})

describe('a fork beside a failed branch', () => {
  test('retries a failure that was stored before its own call', async (fixture) => {
    const { fork, runs, withoutCode } = await prepare(fixture, (step) =>
      Promise.all([step('bad 1', 10), step('a', 20), step('bad 2', 50)]),
    )
    for (const from of [runs, withoutCode])
      expect((await fork('bad 2', from)).ran).toEqual(['bad 1', 'bad 2'])
  })

  test('retries a failure that the function throws after the join', async (fixture) => {
    const { fork } = await prepare(fixture, async (step) => {
      const branches = [step('bad 1', 10), step('a', 20).then(() => step('bad 2'))]
      await Promise.allSettled(branches)
      await Promise.all(branches)
    })
    expect((await fork('bad 2')).ran).toEqual(['bad 1', 'bad 2'])
  })

  test('names the earlier failure if work has followed from it', async (fixture) => {
    const { fork } = await prepare(fixture, (step) =>
      Promise.all([step('bad 1', 10), step('bad 2', 50)]).finally(() => step('close')),
    )
    await expect(fork('bad 2')).rejects.toThrow('or fork before "bad 1"')
    expect((await fork('bad 1')).ran).toEqual(['bad 1', 'bad 2', 'close'])
  })

  test('does not retry an alternative that another has replaced', async (fixture) => {
    const { fork } = await prepare(fixture, (step) =>
      Promise.all([step('cut'), Promise.any([step('bad', 10), step('a', 20)])]),
    )
    expect((await fork('cut')).ran).toEqual(['cut'])
  })
})

describe('a fork beside work that may have taken effect', () => {
  const cases = {
    'has timed out': [0, 100],
    'is running': [0, 9_000],
    'is not stored yet': [900, 9_000],
  }
  for (const [title, [afterMs, timeoutMs]] of Object.entries(cases)) {
    test(`keeps the id of a step that ${title}`, async (fixture) => {
      const ids = []
      const { fork } = await prepare(fixture, async (step, flow) => {
        const pay = ({ id }) => ids.push(id) === 1 && fixture.pass(2_000)
        await flow.sleep('nap', afterMs)
        await Promise.all([step('cut'), flow.step('pay', pay, { timeoutMs, attemptsMax: 1 })])
      })
      await fixture.pass(200)
      await fork('cut')
      expect(ids).toEqual([ids[0], ids[0]])
    })
  }

  test('shares the compensation of that step', async (fixture) => {
    const [ids, undone] = [[], []]
    const { runs } = await prepare(fixture, (step, flow) =>
      Promise.all([
        step('cut'),
        flow.step('pay', ({ id }) => ids.push(id) && fixture.pass(2_000), {
          compensate: (_, { id }) => void undone.push([flow.id, id]),
        }),
        flow.waitForSignal('never'),
      ]),
    )
    await runs.fork('r', { before: 'cut', id: 'f' })
    for (const id of ['r', 'f']) await runs.cancel(id).then(() => fixture.pass(3_000))
    expect([ids, undone]).toEqual([[ids[0], ids[0]], [['f', ids[0]]]])
  })

  test('is refused until a child job has ended', async (fixture) => {
    const child = job(fixture.node, 'child')
    child.consume(() => fixture.pass(3_000))
    const { fork, runs } = await prepare(fixture, (step, flow) =>
      Promise.all([step('cut'), flow.run('other', child, null)]),
    )
    await expect(fork('cut')).rejects.toThrow('child "other" (still running)')
    await runs.wait('r')
    expect((await fork('cut')).ran).toEqual(['cut'])
  })
})

for (const end of ['completed', 'cancelled']) {
  test(`a fork of a child copies no work that its parent may undo, which is then ${end}`, async (fixture) => {
    const child = workflow(fixture.node, 'child', {}, async (_, flow) => {
      for (const name of ['pay', 'ship']) await flow.step(name, () => {})
    })
    const { runs } = await prepare(fixture, (_, flow) =>
      flow.run('order', child, null, { compensate() {} }).then(() => flow.waitForSignal('go')),
    )
    const { id } = (await runs.find('r')).steps[0].child
    const forking = () => expect(child.fork(id, { before: 'ship' }))
    await forking().rejects.toThrow('cannot build on step "pay"')
    await child.fork(id, { before: 'pay' })
    await (end === 'completed' ? runs.signal('r', 'go') : runs.cancel('r'))
    await runs.wait('r')
    await forking()[end === 'completed' ? 'resolves' : 'rejects'].toBeDefined()
  })
}

describe('a fork after 6 seconds ends', () => {
  const step = (flow, name) => flow.step(name, () => {})
  const cases = {
    'a sleep until a time': [10, (flow, atMs) => flow.sleep('cut', atMs - flow.now())],
    'a wait until a time': [
      10,
      (flow, atMs) => flow.waitForSignal('cut', { timeoutMs: atMs - flow.now() }),
    ],
    'a sleep from an earlier reading': [
      10,
      (flow, atMs, nowMs = flow.now()) =>
        step(flow, 'a').then(() => flow.sleep('cut', atMs - nowMs)),
    ],
    'a sleep after its step': [
      10,
      (flow, atMs, nowMs = flow.now()) =>
        step(flow, 'cut').then(() => flow.sleep('nap', atMs - nowMs)),
    ],
    'a later sleep from a copied reading': [
      10,
      (flow, atMs, nowMs = flow.now()) =>
        step(flow, 'a')
          .then(() => step(flow, 'cut'))
          .then(() => flow.sleep('nap', atMs - nowMs)),
    ],
    'a later sleep of a constant length': [
      16,
      (flow) =>
        step(flow, `at ${flow.now()}`)
          .then(() => step(flow, 'cut'))
          .then(() => flow.sleep('nap', 10_000)),
    ],
    'a sleep beside a kept step': [
      10,
      (flow, atMs) => Promise.all([flow.sleep('cut', atMs - flow.now()), step(flow, 'a')]),
    ],
    'a sleep of another branch': [
      10,
      (flow) =>
        Promise.all([step(flow, 'cut'), step(flow, 'a').then(() => flow.sleep('nap', 10_000))]),
    ],
    'a wait of 2 seconds that had expired': [
      8,
      (flow) => flow.waitForSignal('cut', { timeoutMs: 2_000 }),
    ],
  }
  for (const [title, [seconds, body]] of Object.entries(cases)) {
    test(`${title} after ${seconds}`, async ({ node, pass, nowMs }) => {
      const fromMs = nowMs()
      const runs = workflow(node, 'w', {}, (atMs, flow) => body(flow, atMs))
      await runs.begin(fromMs + 10_000, { id: 'r' })
      await pass(6_000)
      await runs.cancel('r')
      const { id } = await runs.fork('r', { before: 'cut' })
      expect((await runs.wait(id)).status).toBe('completed')
      expect(Math.round((nowMs() - fromMs) / 1_000)).toBe(seconds)
    })
  }
})
