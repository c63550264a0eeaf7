/** `flow.exclusive`: who enters, and that every end of a run frees its key. */
import { refuse } from 'holdfast'
import { allJobs, workflow } from 'holdfast/jobs'
import { describe, expect, it } from 'vitest'
import { withWorkflows } from '../../../../scenarios/workflow/fixture.sim.ts'
import { enter, hold, killAfterWrite, test } from './exclusive-fixture.ts'

describe('a key', () => {
  test('goes to runs of all workflows in the order of their requests', async (t) => {
    const other = workflow(t.node, 'other', {}, (_, flow) =>
      flow.exclusive('k', () => flow.step('in', () => t.log.push('other in'))),
    )
    await t.begin('z', hold())
    await t.begin('y', enter())
    await other.begin(null)
    await t.pass(300)
    await t.begin('x', enter())
    await t.begin('free', (flow, note) => flow.exclusive('j', () => note('in')))
    await t.pass(70_000)
    expect(t.log).toEqual(['z in', 'free in'])
    const call = { kind: 'exclusive', name: 'k' }
    expect((await t.runs.find('z')).steps[0]).toMatchObject({ ...call, status: 'running' })
    expect((await t.runs.find('y')).steps[0]).toMatchObject({ ...call, status: 'waiting' })
    expect((await allJobs(t.node).names()).map(({ name }) => name).sort()).toEqual(['other', 'w'])
    await t.runs.signal('z', 'go', 7)
    await t.pass(1_000)
    expect(t.log.slice(2)).toEqual(['y in', 'other in', 'x in'])
    expect(await t.runs.wait('z')).toEqual({ status: 'completed', result: 7 })
  })

  test('admits no more runs than any holder or the next waiter allows', async (t) => {
    const permits = { a: 2, b: 3, c: 3, d: 1, e: 3 }
    for (const id of Object.keys(permits)) await t.begin(id, hold({ permits: permits[id] }))
    const entered = []
    for (const id of Object.keys(permits)) {
      entered.push(t.log.map((line) => line[0]).join(''))
      await t.runs.signal(id, 'go')
      await t.pass(500)
    }
    expect(entered).toEqual(['ab', 'abc', 'abc', 'abcd', 'abcde'])
  })

  test('throws busy after waitMs, and with 0 enters only if it is free', async (t) => {
    await t.begin('a', hold({ waitMs: 0 }))
    await t.begin('b', enter({ waitMs: 0 }))
    await t.begin('c', (flow, note) => enter({ waitMs: 5_000 })(flow, note).catch((e) => e.code))
    await t.begin('d', enter({ waitMs: 60_000 }))
    expect((await t.runs.find('b')).error).toMatchObject({ code: 'busy' })
    await t.pass(4_000)
    expect(await t.statusOf('c')).toBe('running')
    await t.pass(1_000)
    expect((await t.runs.find('c')).result).toBe('busy')
    await t.runs.signal('a', 'go')
    await t.runs.resume('b')
    await t.pass(1_000)
    expect(t.log.slice(0, 2)).toEqual(['a in', 'd in'])
  })

  test('admits a nested call, and lets parallel branches take turns', async (t) => {
    await t.begin('r', (flow, note) => {
      const branch = (name) =>
        flow.exclusive('k', async () => {
          await note(`${name} in`)
          await flow.exclusive('j', () => flow.exclusive('k', () => flow.sleep(name, 1_000)))
          await note(`${name} out`)
        })
      return Promise.all([branch('one'), branch('two')])
    })
    await t.runs.wait('r')
    expect(t.log).toEqual(['r one in', 'r one out', 'r two in', 'r two out'])
    expect(t.events('workflowDeadlocked')).toEqual([])
  })

  test('is given up by a section that is aborted, whether it waits or holds', async (t) => {
    async function race(flow, note) {
      const decided = new AbortController()
      const { signal } = decided
      const work = () => note('in').then(() => flow.waitForSignal('paid', { signal }))
      await Promise.race([flow.exclusive('k', work, { signal }), flow.waitForSignal('go')])
      decided.abort()
      await flow.sleep('later', 3_000)
    }
    await t.begin('a', race)
    await t.begin('b', race)
    await t.begin('c', enter())
    await t.runs.signal('b', 'go')
    await t.pass(500)
    expect((await t.runs.find('b')).steps[0]).toMatchObject({ name: 'k', status: 'cancelled' })
    await t.runs.signal('a', 'go')
    await t.pass(500)
    expect(t.log).toEqual(['a in', 'c in'])
    for (const id of ['a', 'b']) expect((await t.runs.wait(id)).status).toBe('completed')
    expect(t.events('workflowSectionUnfinished')).toEqual([])
  })

  test('whose section the function has not awaited is reported', async (t) => {
    await t.begin('a', (flow, note) => void enter()(flow, note))
    expect(t.events('workflowSectionUnfinished')).toEqual([{ workflow: 'w', id: 'a', key: 'k' }])
    await t.begin('b', enter())
  })

  test('that is invalid parks its run with a reason that names it', async (t) => {
    const misuses = {
      empty: [(flow) => flow.exclusive('', () => {}), 'key of flow.exclusive() is ""'],
      missing: [
        (flow) => flow.exclusive(undefined, () => {}),
        'key of flow.exclusive() is undefined',
      ],
      permits: [enter({ permits: 0 }), 'permits of exclusive "k" is 0'],
      nested: [(flow) => flow.exclusive('k', () => enter({ permits: 2 })(flow)), 'enclosing call'],
    }
    for (const [id, [code, reason]] of Object.entries(misuses)) {
      await t.begin(id, code)
      expect((await t.runs.find(id)).parked.reason).toContain(reason)
      await t.runs.force(id, 'a bug')
    }
  })
})

describe('the next run enters', () => {
  const reserve = (t, rest) => (flow, note, input) =>
    flow.exclusive('k', async () => {
      await note('in', t.undo('undone'))
      await flow.waitForSignal('go')
      return rest?.(flow, input)
    })
  const go = (t) => t.runs.signal('a', 'go')
  const fail = (flow) => flow.step('charge', () => refuse('declined'))
  const endings = {
    'after the compensations of a failure': [(t) => reserve(t, fail), go, ['undone']],
    'after the compensations of a returned refusal': [
      (t) => reserve(t, () => refuse('no')),
      go,
      ['undone'],
    ],
    'after the compensations of a failure that passes a finally': [
      (t) => (flow, note) => reserve(t, fail)(flow, note).finally(() => note('finally')),
      go,
      ['a finally', 'undone'],
    ],
    'after the compensations and handlers of a cancel': [
      (t) => (flow, note) => {
        flow.onCancel('bye', (cleanup) => cleanup.exclusive('k', () => note('bye')))
        return reserve(t)(flow, note)
      },
      (t) => t.runs.cancel('a'),
      ['undone', 'a bye'],
    ],
    'after the compensations of a timeout': [reserve, (t) => t.pass(9_500), ['undone']],
    'after a forced end': [reserve, (t) => t.runs.force('a', 'stuck'), []],
    'after a caught error': [
      (t) => (flow, note) => reserve(t, fail)(flow, note).catch(() => flow.sleep('later', 60_000)),
      go,
      [],
    ],
    'after continueAsNew': [
      (t) => (flow, note, input) =>
        input.isLater
          ? flow.sleep('later', 60_000)
          : reserve(t, () => flow.continueAsNew({ ...input, isLater: true }))(flow, note),
      go,
      [],
    ],
    'after a step that was aborted, but goes on': [
      (t) =>
        reserve(t, async (flow) => {
          const decided = new AbortController()
          const slow = () => t.pass(1_000).then(() => t.log.push('slow'))
          await Promise.race([
            flow.step('slow', slow, { signal: decided.signal }),
            flow.sleep('limit', 10),
          ])
          decided.abort()
        }),
      go,
      ['slow'],
    ],
    'after a step that the function has left running': [
      (t) =>
        reserve(t, (flow) => {
          void flow.step('slow', () => t.pass(1_000).then(() => t.log.push('slow')))
        }),
      go,
      ['slow'],
    ],
  }
  for (const [name, [code, end, between]] of Object.entries(endings)) {
    const options = { timeoutMs: 10_000 }
    test(
      name,
      async (t) => {
        const next = workflow(t.node, 'next', {}, (_, flow) =>
          flow.exclusive('k', () => flow.step('in', () => t.log.push('next in'))),
        )
        await t.begin('a', code(t))
        await next.begin(null)
        await t.pass(300)
        await end(t)
        await t.pass(1_500)
        expect(t.log).toEqual(['a in', ...between, 'next in'])
      },
      options,
    )
  }

  test('past waiters that were cancelled or forced', async (t) => {
    await t.begin('a', hold())
    for (const id of ['b', 'c', 'd']) await t.begin(id, enter())
    await t.runs.cancel('b')
    await t.runs.force('c', 'stuck')
    await go(t)
    await t.pass(1_000)
    expect(t.log).toEqual(['a in', 'd in'])
  })

  test('if the holder and a waiter have vanished without a release', async (t) => {
    await t.begin('a', hold())
    for (const id of ['b', 'c']) await t.begin(id, enter())
    const move = { to: 'end', inMs: 0, status: 'cancelled', result: '' }
    const store = await t.node.port('jobs')
    await store.exchange('w', { writes: ['a', 'b'].map((id) => ({ id, move })) })
    await t.pass(3_000)
    expect(t.log).toEqual(['a in', 'c in'])
  })

  test('only when a parked run has continued', async (t) => {
    let isDown = true
    await t.begin('a', (flow, note) =>
      flow.exclusive('k', async () => {
        await note('in', { pivot: true })
        await flow.step('ship', () => (isDown ? refuse('down') : t.log.push('shipped')))
      }),
    )
    await t.begin('b', enter())
    await t.pass(30_000)
    expect([await t.statusOf('a'), t.log]).toEqual(['parked', ['a in']])
    isDown = false
    await t.runs.retry('a')
    await t.pass(1_000)
    expect(t.log).toEqual(['a in', 'shipped', 'b in'])
  })
})

describe('a run that continues inside its section queues again', () => {
  const repairs = {
    'after a resume': (t) => t.runs.resume('a'),
    'in a fork': (t) => t.runs.fork('a', { before: 'ship', id: 'fork' }),
  }
  for (const [name, repair] of Object.entries(repairs)) {
    test(name, async (t) => {
      let isDown = true
      const ship = () => (isDown ? refuse('down') : t.log.push('shipped'))
      await t.begin('a', (flow, note) =>
        flow.exclusive('k', () => note('in').then(() => flow.step('ship', ship)), { waitMs: 100 }),
      )
      await t.begin('b', hold())
      isDown = false
      await repair(t)
      await t.pass(10_000)
      expect(t.log).toEqual(['a in', 'b in'])
      await t.runs.signal('b', 'go')
      await t.pass(1_000)
      expect(t.log).toEqual(['a in', 'b in', 'shipped'])
    })
  }

  test('after it was forced and resumed', async (t) => {
    await t.begin('a', (flow, note) =>
      flow.exclusive('k', () => flow.waitForSignal('go').then(() => note('out'))),
    )
    await t.runs.force('a', 'stuck')
    await t.begin('b', hold())
    await t.runs.resume('a')
    await t.runs.signal('a', 'go')
    await t.pass(5_000)
    await t.runs.signal('b', 'go')
    expect(t.log).toEqual(['b in'])
    await t.pass(1_000)
    expect(t.log).toEqual(['b in', 'a out'])
  })
})

describe('a deadlock is reported once', () => {
  test('for runs that take two keys in opposite order', async (t) => {
    const both = (first, second) => (flow, note) =>
      flow.exclusive(first, async () => {
        await flow.sleep('between', 1_000)
        await flow.exclusive(second, () => note('in'))
      })
    await t.begin('a', both('k', 'j'))
    await t.begin('b', both('j', 'k'))
    await t.pass(30_000)
    expect(
      t
        .events('workflowDeadlocked')
        .map(({ cycle }) => cycle)
        .sort(),
    ).toEqual([
      '"j", which is held by run "b" of "w", which waits for "k", which is held by run "a" of "w", which waits for "j"',
      '"k", which is held by run "a" of "w", which waits for "j", which is held by run "b" of "w", which waits for "k"',
    ])
    await t.runs.cancel('a')
    await t.runs.wait('b')
  })

  test('for a child that waits for the key of its parent', async (t) => {
    t.codes.set('child', enter())
    await t.begin('a', (flow) =>
      flow.exclusive('k', () => flow.run('child', t.runs, { code: 'child' })),
    )
    await t.pass(30_000)
    expect(t.events('workflowDeadlocked')).toMatchObject([
      { id: 'a', key: 'k', cycle: expect.stringContaining('waits for its child') },
    ])
    await t.runs.cancel('a')
    await t.runs.wait('a')
  })
})

it(
  'a new process serves a key whose runs are all suspended',
  withWorkflows(async ({ node, deploy, pass }) => {
    const define = (concurrency) => (on) =>
      workflow(on, 'w', { concurrency }, (_, flow) =>
        flow.exclusive('k', () => flow.id === 'a' && flow.waitForSignal('go')),
      )
    const runs = define(0)(node)
    const first = await deploy(define(8))
    await runs.beginAll(['a', 'b'].map((id) => ({ id, input: null })))
    await pass(1_000)
    first.kill()
    await runs.force('a', 'stuck')
    await deploy(define(8))
    await pass(2_000)
    expect((await runs.find('b')).status).toBe('completed')
  }),
)

it('a crash after any write delays the next run only until its leases expire', async () => {
  for (let hasCrashed = true, point = 1; hasCrashed; point++) {
    await withWorkflows(async ({ node, deploy, pass }) => {
      const log = new Set()
      const define = (concurrency) => (on) =>
        workflow(on, 'w', { concurrency, ttlMs: 300 }, (_, flow) =>
          flow.exclusive('k', async () => {
            const compensate = () => void log.add(`${flow.id} out`)
            await flow.step('in', () => void log.add(`${flow.id} in`), { compensate })
            return refuse('no')
          }),
        )
      const first = await deploy(define(8))
      const writes = await killAfterWrite(first, point)
      const runs = define(0)(node)
      await runs.beginAll(['a', 'b'].map((id) => ({ id, input: null })))
      await pass(600)
      hasCrashed = writes() >= point
      await deploy(define(8))
      // This is less than the time to the first check of a holder.
      await pass(1_200)
      expect([...log].join(), `after write ${point}`).toMatch(/^(.) in,\1 out,(.) in,\2 out$/)
      expect((await runs.stats()).failed).toBe(2)
      if (!hasCrashed) expect(point).toBeGreaterThan(15)
    })()
  }
})
