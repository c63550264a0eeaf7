/** A wait that has lost a race consumes nothing, until the function awaits it again. */
import { job } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { test } from '../virtual-time.ts'
import { afterJournalRead, beginAsRelease05, begun } from './helpers.ts'

const unread = async (runs) => (await runs.find('r')).signals.map(({ payload }) => payload)
const wait = (flow) => flow.waitForSignal('a')
const forms = {
  'a wait': wait,
  'a wait with a timeout': (flow) => flow.waitForSignal('a', { timeoutMs: 2_000 }),
  'a chain': (flow) =>
    flow
      .waitForAny('any', { signals: ['a'] })
      .then(({ payload }) => payload)
      .catch(() => 0)
      .finally(() => {}),
  'a callback that calls a function': (flow) => wait(flow).then((one) => one.trim()),
  'a callback with an assignment': (flow) =>
    wait(flow).then((one) => {
      let text = ''
      text += one
      return text
    }),
  'a wait with a timeout and a callback': (flow) =>
    flow.waitForSignal('a', { timeoutMs: 2_000 }).then((one) => one),
  'an inner race': (flow) => Promise.race([wait(flow), flow.waitForSignal('b')]),
  'Promise.all': (flow) => Promise.all([wait(flow)]).then(([one]) => one),
  'an async function': async (flow) => `${await wait(flow)}`,
  'an async function that returns the wait': async (flow) => wait(flow),
  'an async function with an earlier call': async (flow) => {
    await flow.step('first', () => {})
    return await wait(flow)
  },
}

for (const [name, form] of Object.entries(forms)) {
  describe(name, () => {
    async function afterLoss(fixture, method, rest) {
      const runs = await begun(fixture, async (flow) => {
        const loser = form(flow)
        await Promise[method]([loser, flow.sleep('idle', 200)])
        await flow.sleep('busy', 3_000)
        const result = await rest(flow, loser)
        await flow.sleep('replay', 500)
        return result
      })
      await fixture.pass(500)
      await runs.signal('r', 'a', 'x')
      await fixture.pass(500)
      expect(await unread(runs)).toEqual(['x'])
      await fixture.pass(5_000)
      return [(await runs.find('r')).result, await unread(runs)]
    }

    test('leaves the signal unread', async (fixture) => {
      expect(await afterLoss(fixture, 'any', () => 'none')).toEqual(['none', ['x']])
    })

    for (const [when, rest] of Object.entries({
      awaited: async (_, loser) => await loser,
      raced: (flow, loser) => Promise.race([loser, flow.sleep('again', 500)]),
      made: (flow) => form(flow),
    })) {
      test(`gets it when it is ${when} again`, async (fixture) => {
        expect(await afterLoss(fixture, 'race', rest)).toEqual(['x', []])
      })
    }
  })
}

test('a lost wait leaves a request to the next one', async (fixture) => {
  const runs = await begun(fixture, async (flow) => {
    for (;;) {
      const request = await Promise.race([flow.waitForRequest('q'), flow.sleep('tick', 200)])
      if (request) return request.reply('answer')
    }
  })
  await fixture.pass(1_000)
  expect(await runs.ask('r', 'q')).toBe('answer')
})

test('listeners and polls still get their signals', async (fixture) => {
  const { race } = Promise
  const runs = await begun(fixture, async (flow) => {
    const got = []
    void flow.waitForSignal('a').then((one) => got.push(one))
    void (async () => got.push(await flow.waitForSignal('b')))()
    const loop = async () => {
      for (;;) got.push(await flow.waitForSignal('c'))
    }
    await Promise.race([loop(), flow.sleep('idle', 10)])
    const polled = flow.waitForSignal('d')
    while (!(await Promise.race([polled, false]))) await flow.sleep('poll', 500)
    return got
  })
  for (const name of 'abccd') await runs.signal('r', name, name)
  expect((await runs.wait('r')).result).toEqual([...'abcc'])
  expect(Promise.race).toBe(race)
})

test('a signal stays unread if the function never takes the result of its wait', async (fixture) => {
  const runs = await begun(fixture, async (flow) => {
    const waits = [flow.waitForSignal('a'), flow.waitForSignal('b')]
    await flow.sleep('busy', 1_000)
    return Promise.race(waits)
  })
  for (const name of 'ab') await runs.signal('r', name, name)
  expect([(await runs.wait('r')).result, await unread(runs)]).toEqual(['a', ['b']])
})

test('a race that is decided while the wait consumes leaves the signal to the next wait', async (fixture) => {
  const child = job(fixture.node, 'child')
  const runs = await begun(fixture, async (flow) => {
    await Promise.race([wait(flow), flow.run('child', child, null)]).catch(() => {})
    return flow.waitForSignal('a', { timeoutMs: 1_000 })
  })
  const { id } = (await runs.find('r')).steps.find((step) => step.child).child
  await afterJournalRead(fixture.node, () => child.cancel(id))
  await runs.signal('r', 'a', 'x')
  expect((await runs.wait('r')).result).toBe('x')
})

for (const [name, listen] of Object.entries({
  'is a callback without a result': (flow, got) => wait(flow).then((one) => void got.push(one)),
  'shares its wait with a listener': (flow, got) => {
    const shared = wait(flow)
    void shared.then((one) => got.push(one))
    return shared.then(() => 'label')
  },
  'returns nothing': async (flow, got) => void got.push(await wait(flow)),
  'starts a step': async (flow, got) =>
    got.push(await wait(flow).then((one) => flow.step('note', () => one))),
  emits: async (flow, got) => [flow.emit('count', got.push(await wait(flow)))],
})) {
  test(`a loser that ${name} still gets its signal`, async (fixture) => {
    const runs = await begun(fixture, async (flow) => {
      const got = []
      await Promise.race([listen(flow, got), flow.sleep('idle', 200)])
      await flow.sleep('busy', 3_000)
      return got
    })
    await fixture.pass(500)
    await runs.signal('r', 'a', 'x')
    expect([(await runs.wait('r')).result, await unread(runs)]).toEqual([['x'], []])
  })
}

test('a run of 0.5 and its fork still take a callback that assigns for a listener', async (fixture) => {
  const restore = await beginAsRelease05(fixture.node)
  const runs = await begun(fixture, async (flow) => {
    const got = []
    await Promise.race([wait(flow).then((one) => got.push(one)), flow.sleep('idle', 200)])
    await flow.sleep('busy', 3_000)
    return got
  })
  restore()
  await runs.fork('r', { before: 'busy', id: 'fork' })
  await runs.begin(0, { id: 'new' })
  await fixture.pass(1_000)
  const ids = ['r', 'fork', 'new']
  for (const id of ids) await runs.signal(id, 'a', 'x')
  const ends = await Promise.all(ids.map((id) => runs.wait(id)))
  expect(ends.map(({ result }) => result)).toEqual([['x'], ['x'], []])
})

test('a wait loses to a callback on a signal that has come already', async (fixture) => {
  const runs = await begun(fixture, async (flow) => {
    const stop = flow.waitForSignal('b')
    await stop
    await Promise.race([stop.then(() => 'stop'), wait(flow).then((one) => one)])
    await flow.sleep('busy', 3_000)
  })
  for (const name of 'ba') await runs.signal('r', name, name)
  await runs.wait('r')
  expect(await unread(runs)).toEqual(['a'])
})

test('a loser that would return an empty payload leaves it unread', async (fixture) => {
  const runs = await begun(fixture, async (flow) => {
    await Promise.race([(async () => await wait(flow))(), flow.sleep('idle', 200)])
    await flow.sleep('busy', 3_000)
  })
  await fixture.pass(500)
  await runs.signal('r', 'a')
  await runs.wait('r')
  expect(await unread(runs)).toEqual([undefined])
})

test('losers get their signals for an earlier Promise.all', async (fixture) => {
  const runs = await begun(fixture, async (flow) => {
    const approvals = ['a', 'b'].map(async (name) => await flow.waitForSignal(name))
    const both = Promise.all(approvals)
    await Promise.race([...approvals, flow.sleep('remind', 200)])
    return both
  })
  await fixture.pass(500)
  for (const name of 'ab') await runs.signal('r', name, name)
  await fixture.pass(1_000)
  expect((await runs.find('r')).result).toEqual(['a', 'b'])
})

test('a wait that is raced again does not queue behind a backlog', async (fixture) => {
  const runs = await begun(fixture, async (flow) => {
    const stop = flow.waitForSignal('b')
    for (let count = 0; ; count++) {
      if ((await Promise.race([stop, wait(flow)])) === 'b') return count
      await flow.sleep('work', 1_000)
    }
  })
  for (const name of 'aaab') await runs.signal('r', name, name)
  expect((await runs.wait('r')).result).toBe(1)
})

for (const [name, callback, count] of [
  ['seems to set a flag', (state) => () => (state.isDone = true), 1],
  ['converts the payload', () => (one) => one.trim(), 0],
  [
    'sets a flag and returns nothing',
    (state) => () => void Object.assign(state, { isDone: true }),
    0,
  ],
]) {
  test(`a lost callback that ${name} causes ${count} warnings`, async (fixture) => {
    const runs = await begun(fixture, async (flow) => {
      await Promise.race([wait(flow).then(callback({})), flow.sleep('idle', 200)])
      await flow.sleep('busy', 3_000)
    })
    await fixture.pass(500)
    await runs.signal('r', 'a', 'x')
    expect((await runs.wait('r')).status).toBe('completed')
    expect(fixture.events('workflowCallbackSkipped')).toHaveLength(count)
  })
}
