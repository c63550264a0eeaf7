/** `flow.exclusive`: a compensation runs under the keys of the sections that made its call. */
import { refuse } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { workflow } from 'holdfast/jobs'
import { crashAtEveryStep } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { userDatabase } from '../../../../scenarios/user-database.sim.ts'
import { withWorkflows } from '../../../../scenarios/workflow/fixture.sim.ts'
import { enter, expectNoKeys, hold, killAfterWrite, test } from './exclusive-fixture.ts'

const fail = (flow) => flow.step('charge', () => refuse('declined'))
const failOnSignal = (flow) => flow.waitForSignal('go').then(() => fail(flow))
const holdKey = (key) => (flow, note) =>
  flow.exclusive(key, () => note('in').then(() => flow.waitForSignal('go')))
/** A section with one step, whose compensation logs `<key> undone`. */
const reserve = (t, key, options) => (flow) =>
  flow.exclusive(key, () => flow.step(key, () => {}, t.undo(`${key} undone`, 500)), options)
const inOrder =
  (...codes) =>
  async (flow, note) => {
    for (const code of codes) await code(flow, note)
  }

async function go(t, id, durationMs = 2_000) {
  await t.runs.signal(id, 'go')
  await t.pass(durationMs)
}

describe('a compensation waits for the key that its run has released', () => {
  const wait = (flow) => flow.waitForSignal('go')
  const signal = (t) => t.runs.signal('a', 'go')
  const cases = {
    'after a later failure': {
      code: (t) => inOrder(reserve(t, 'k', { waitMs: 100 }), failOnSignal),
    },
    'after a cancel': {
      code: (t) => inOrder(reserve(t, 'k'), wait),
      end: (t) => t.runs.cancel('a'),
      status: 'cancelled',
    },
    'after an error that was caught': {
      code: (t) => (flow) =>
        flow
          .exclusive('k', () => reserve(t, 'k')(flow).then(() => fail(flow)))
          .catch(() => failOnSignal(flow)),
    },
    'for a transaction': {
      code: (t) => {
        const database = sqlite(userDatabase('CREATE TABLE credit (amount INTEGER)'))
        const write = (flow) => flow.transaction('t', database, () => {}, t.undo('k undone', 500))
        return inOrder((flow) => flow.exclusive('k', () => write(flow)), failOnSignal)
      },
    },
    'for a child': {
      code: (t) => async (flow) => {
        t.codes.set('child', () => {})
        const options = t.undo('k undone', 500)
        await flow.exclusive('k', () => flow.run('child', t.runs, { code: 'child' }, options))
        await failOnSignal(flow)
      },
    },
    'for an aborted step of a run that completes': {
      code: (t) => async (flow) => {
        await flow.exclusive('k', async () => {
          const decided = new AbortController()
          const options = { ...t.undo('k undone', 500), signal: decided.signal }
          await Promise.race([flow.step('slow', () => t.pass(50), options), flow.sleep('limit', 9)])
          decided.abort()
        })
        await wait(flow)
      },
      status: 'completed',
    },
  }
  for (const [name, { code, end = signal, status = 'failed' }] of Object.entries(cases)) {
    test(name, async (t) => {
      await t.begin('a', code(t))
      await t.begin('b', hold())
      await end(t)
      await t.pass(70_000)
      await t.begin('c', enter())
      expect(t.log).toEqual(['b in'])
      expect((await t.runs.find('a')).steps[0]).toMatchObject({ name: 'k', status: 'waiting' })
      expect((await t.runs.stats()).inFlight).toBe(0)
      await go(t, 'b')
      expect(t.log).toEqual(['b in', 'k undone', 'c in'])
      expect(await t.statusOf('a')).toBe(status)
      expect(t.events('workflowDeadlocked')).toEqual([])
    })
  }

  test(
    'after a timeout',
    async (t) => {
      await t.begin('a', inOrder(reserve(t, 'k'), wait))
      await t.pass(5_000)
      await t.begin('b', hold())
      await t.pass(7_000)
      expect([await t.statusOf('a'), t.log]).toEqual(['compensating', ['b in']])
      await go(t, 'b')
      expect([await t.statusOf('a'), t.log]).toEqual(['failed', ['b in', 'k undone']])
    },
    { timeoutMs: 10_000 },
  )

  test('in a fork', async (t) => {
    const later = (flow, note) => (flow.id === 'a' ? note('later') : fail(flow))
    await t.begin('a', (flow, note) =>
      flow
        .exclusive('k', () => note('first').then(() => note('second', t.undo('k undone', 500))))
        .then(() => flow.sleep('stay', 5_000))
        .then(() => later(flow, note)),
    )
    await t.runs.wait('a')
    await t.runs.fork('a', { before: 'second', id: 'fork' })
    await t.pass(1_000)
    await t.begin('b', hold())
    await t.pass(10_000)
    expect(t.log.slice(-2)).toEqual(['fork second', 'b in'])
    await go(t, 'b')
    expect([await t.statusOf('fork'), t.log.at(-1)]).toEqual(['failed', 'k undone'])
  })

  test('with the permits of its own section', async (t) => {
    const shared = (flow) => flow.exclusive('k', () => failOnSignal(flow), { permits: 2 })
    await t.begin('a', inOrder(reserve(t, 'k'), reserve(t, 'k', { permits: 2 }), shared))
    await t.begin('b', hold({ permits: 2 }))
    await go(t, 'a')
    expect(t.log).toEqual(['b in', 'k undone'])
    await go(t, 'b')
    expect(t.log).toEqual(['b in', 'k undone', 'k undone'])
  })

  test('until it is forced', async (t) => {
    await t.begin('a', inOrder(reserve(t, 'k'), failOnSignal))
    await t.begin('b', hold())
    await go(t, 'a')
    await t.begin('c', enter())
    await t.runs.force('a', 'stuck')
    await go(t, 'b')
    expect([await t.statusOf('a'), t.log]).toEqual(['failed', ['b in', 'c in']])
  })
})

describe('a key that was taken for a compensation', () => {
  for (const command of ['retry', 'skip', 'force']) {
    test(`is kept while that is parked, until ${command}`, async (t) => {
      let isDown = true
      const compensate = () => (isDown ? refuse('down') : void t.log.push('undone'))
      const section = (flow) => flow.exclusive('k', () => flow.step('in', () => {}, { compensate }))
      await t.begin('a', inOrder(section, fail))
      await t.begin('b', enter())
      await t.pass(10_000)
      expect([await t.statusOf('a'), t.log]).toEqual(['parked', []])
      isDown = false
      await (command === 'force' ? t.runs.force('a', 'stuck') : t.runs[command]('a'))
      await t.pass(1_000)
      expect(t.log).toEqual(command === 'retry' ? ['undone', 'b in'] : ['b in'])
    })
  }

  const slowWork = {
    'a compensation outside the section': (t) => (flow) =>
      flow.step('outside', () => {}, t.undo('last', 3_000)),
    'the onCancel handlers': (t) => (flow) =>
      flow.onCancel('bye', () => flow.sleep('bye', 3_000).then(() => t.log.push('last'))),
  }
  for (const [name, first] of Object.entries(slowWork)) {
    test(`is released before ${name}`, async (t) => {
      await t.begin('a', inOrder(first(t), reserve(t, 'k'), failOnSignal))
      await t.runs.cancel('a')
      await t.pass(200)
      await t.begin('b', enter())
      await t.pass(5_000)
      expect(t.log.slice(0, 3)).toEqual(['k undone', 'b in', 'last'])
    })
  }
})

describe('a run with several sections', () => {
  const nest = (outer, inner) => (flow, note) => flow.exclusive(outer, () => inner(flow, note))

  test('does not queue behind itself', async (t) => {
    await t.begin('a', inOrder(reserve(t, 'k'), reserve(t, 'k'), nest('k', failOnSignal)))
    await t.begin('b', enter())
    await go(t, 'a')
    expect(t.log).toEqual(['k undone', 'k undone', 'b in'])
  })

  test('takes nested keys from the outside in, although it has the inner one', async (t) => {
    await t.begin('a', inOrder(nest('j', reserve(t, 'k')), reserve(t, 'k'), failOnSignal))
    await t.begin(
      'b',
      nest(
        'j',
        inOrder((flow) => flow.waitForSignal('go'), hold()),
      ),
    )
    await go(t, 'a')
    await go(t, 'b')
    expect(t.log).toEqual(['k undone', 'b in'])
    await go(t, 'b')
    expect(t.log).toEqual(['k undone', 'b in', 'k undone'])
  })

  test('releases the key of an interrupted section before it waits for another', async (t) => {
    const bye = (flow, note) => flow.onCancel('bye', () => flow.exclusive('j', () => note('bye')))
    const second = nest('j', inOrder(reserve(t, 'j'), failOnSignal))
    await t.begin('a', inOrder(bye, reserve(t, 'k'), second))
    await t.begin('b', nest('k', holdKey('j')))
    await t.runs.cancel('a')
    await t.pass(2_000)
    expect(t.log).toEqual(['j undone', 'b in'])
    await go(t, 'b')
    expect(t.log).toEqual(['j undone', 'b in', 'k undone', 'a bye'])
  })

  test('keeps that key for an onCancel handler of the section', async (t) => {
    const bye = (flow, note) => flow.onCancel('bye', () => note('bye'))
    await t.begin('a', inOrder(reserve(t, 'j'), nest('k', inOrder(bye, failOnSignal))))
    await t.begin('b', holdKey('j'))
    await t.begin('c', enter())
    await t.runs.cancel('a')
    await t.pass(2_000)
    await go(t, 'b')
    expect(t.log).toEqual(['b in', 'j undone', 'a bye', 'c in'])
  })

  test('keeps that key for its compensations, and reports a deadlock', async (t) => {
    const later = inOrder((flow) => flow.sleep('later', 100), reserve(t, 'k'))
    const open = nest('j', inOrder(reserve(t, 'j'), failOnSignal))
    await t.begin('a', (flow) => Promise.all([open(flow), later(flow)]))
    await t.begin('b', nest('k', holdKey('j')))
    await go(t, 'a', 30_000)
    expect(t.log).toEqual([])
    expect(t.events('workflowDeadlocked').map(({ key }) => key)).toContain('j')
    await t.runs.cancel('b')
    await t.pass(2_000)
    expect(t.log).toEqual(['k undone', 'j undone'])
  })

  test('reports a deadlock with an earlier child that must compensate', async (t) => {
    t.codes.set('child', inOrder(reserve(t, 'k'), failOnSignal))
    await t.begin('a', async (flow) => {
      await flow.begin('child', t.runs, { code: 'child' })
      await flow.sleep('later', 1_000)
      await flow.exclusive('k', () => reserve(t, 'k')(flow).then(() => fail(flow)))
    })
    await t.pass(30_000)
    expect(t.events('workflowDeadlocked')).toMatchObject([{ id: 'a', key: 'k' }])
    await t.runs.force('a', 'stuck')
    await t.pass(2_000)
  })
})

/**
 * `failing` deposits 1 and takes it back, while `slow` deposits 10. Each write is computed from a balance that was read earlier,
 * so a compensation without the key is lost.
 */
function createAccount() {
  const account = { deposits: [] }
  account.define = (node, options) =>
    workflow(node, 'deposit', options, async (cents, flow) => {
      const compensate = () => {
        account.deposits = account.deposits.filter((one) => one !== cents)
      }
      if (flow.id === 'slow') await flow.sleep('arrive', 1_000)
      await flow.exclusive('bank', () =>
        flow.exclusive('account', async () => {
          const before = await flow.step('read', () => account.deposits)
          if (flow.id === 'slow') await flow.sleep('review', 3_000)
          const write = () => {
            account.deposits = [...before, cents]
          }
          await flow.step('write', write, { compensate })
        }),
      )
      if (flow.id === 'failing') await flow.sleep('later', 2_000).then(() => fail(flow))
    })
  return account
}
const deposits = [
  { id: 'failing', input: 1 },
  { id: 'slow', input: 10 },
]

it('no update is lost after a crash at any step', async () => {
  await crashAtEveryStep(() => {
    const account = createAccount()
    return {
      define: (node) => account.define(node, {}),
      run: (runs) => runs.beginAll(deposits),
      check: () => expect(account.deposits).toEqual([10]),
    }
  })
})

it('no update is lost, and no key is left, after a crash at any write', async () => {
  for (let hasCrashed = true, point = 1; hasCrashed; point++) {
    await withWorkflows(async ({ node, deploy, pass }) => {
      const account = createAccount()
      const define = (concurrency) => (on) => account.define(on, { concurrency, ttlMs: 300 })
      const first = await deploy(define(8))
      const writes = await killAfterWrite(first, point)
      const runs = define(0)(node)
      await runs.beginAll(deposits)
      for (let waitedMs = 0; waitedMs < 5_000 && writes() < point; waitedMs += 250) await pass(250)
      hasCrashed = writes() >= point
      await deploy(define(8))
      await pass(6_000)
      const { completed, failed } = await runs.stats()
      expect([account.deposits, completed, failed], `after write ${point}`).toEqual([[10], 1, 1])
      await expectNoKeys(node)
      if (!hasCrashed) expect(point).toBeGreaterThan(30)
    })()
  }
})
