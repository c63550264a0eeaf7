/** A wait that has lost a race consumes nothing, until the function awaits it again. */
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { test } from '../virtual-time.ts'
import { afterJournalRead, beginAsRelease05, beginAsRelease06, begun } from './helpers.ts'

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
      // Its new wait comes a result too late, which parks the run.
      if (when === 'made' && name.endsWith('an earlier call')) continue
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

test('a run of 0.5 and its fork take a callback that assigns for a listener', async (fixture) => {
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
  await fixture.pass(4_000)
  const ended = await Promise.all(ids.map(runs.find))
  expect(ended.map(({ result }) => result)).toEqual([['x'], ['x'], ['x']])
  expect(ended.map(({ signals }) => signals.length)).toEqual([0, 0, 1])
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

const flagSetters = {
  'a callback': (flow, state) => wait(flow).then(() => (state.isSet = true)),
  'an async function': async (flow, state) => Object.assign(state, { isSet: !!(await wait(flow)) }),
}
const pauses = {
  sleep: (flow) => flow.sleep('busy', 3_000),
  step: (flow, { pass }) => flow.step('busy', () => pass(3_000)),
  signal: (flow) => flow.waitForSignal('b'),
  child: (flow, { slow }) => flow.run('busy', slow, null),
}

for (const [name, setFlag] of Object.entries(flagSetters)) {
  for (const [kind, pause] of Object.entries(pauses)) {
    test(`${name} that has lost and returns a value runs before the result of a ${kind}`, async (fixture) => {
      const slow = job(fixture.node, 'slow')
      slow.consume(() => fixture.pass(3_000))
      const runs = await begun(fixture, async (flow) => {
        const state = { isSet: false }
        await Promise.race([setFlag(flow, state), flow.sleep('idle', 200)])
        await pause(flow, { ...fixture, slow })
        const { isSet } = state
        await flow.sleep('replay', 500)
        return isSet
      })
      await fixture.pass(500)
      for (const signal of 'ab') await runs.signal('r', signal, 'x')
      expect((await runs.wait('r')).result).toBe(true)
    })
  }

  test(`another wait for the signal of ${name} parks the run, until skip`, async (fixture) => {
    const runs = await begun(fixture, async (flow) => {
      const state = { isSet: false }
      await Promise.race([setFlag(flow, state), flow.sleep('idle', 200)])
      return [await flow.waitForSignal('a', { timeoutMs: 5_000 }), state.isSet]
    })
    await runs.signal('r', 'a', 'x')
    await fixture.pass(1_000)
    expect((await runs.find('r')).parked.reason).toContain('abort the wait')
    await runs.skip('r')
    expect((await runs.wait('r')).result).toEqual([undefined, true])
  })
}

const collecting = (stepCount, aborts) => (node) =>
  workflow(node, 'w', async (_, flow) => {
    const got = []
    for (let round = 0; round < 2; round++) {
      const decided = new AbortController()
      const added = flow.waitForSignal('a', { signal: decided.signal }).then((one) => got.push(one))
      await Promise.race([added, flow.sleep(`idle ${round}`, 200)])
      if (aborts) decided.abort()
      for (let step = 0; step < stepCount; step++) await flow.sleep('busy', 1_000)
    }
    return got
  })

test('a loop gives a signal to its callback once', async (fixture) => {
  const runs = collecting(1, false)(fixture.node)
  await runs.begin(0, { id: 'r' })
  await fixture.pass(500)
  await runs.signal('r', 'a', 'x')
  expect([(await runs.wait('r')).result, await unread(runs)]).toEqual([['x'], []])
})

test('a loop that waits again too late is parked, until a deploy aborts the loser', async (fixture) => {
  const old = await fixture.deploy(collecting(2, false))
  const runs = workflow(fixture.node, 'w', { concurrency: 0 }, () => {})
  await runs.begin(0, { id: 'r' })
  await fixture.pass(700)
  await runs.signal('r', 'a', 'x')
  await fixture.pass(4_000)
  expect((await runs.find('r')).status).toBe('parked')
  old.kill()
  await fixture.deploy(collecting(2, true))
  expect([(await runs.wait('r')).result, await unread(runs)]).toEqual([['x'], []])
})

test('a run that would carry a dropped signal into its next pass is parked', async (fixture) => {
  const runs = await begun(fixture, async (flow) => {
    await Promise.race([wait(flow).then(String), flow.sleep('idle', 200)])
    await flow.sleep('busy', 1_000)
    return flow.continueAsNew(0)
  })
  await runs.signal('r', 'a', 'x')
  await fixture.pass(2_000)
  expect((await runs.find('r')).parked.reason).toContain('has lost a race')
})

test('a run of 0.6 leaves the signal of a converter to any later wait', async (fixture) => {
  await beginAsRelease06(fixture.node)
  const runs = await begun(fixture, async (flow) => {
    let isSet = false
    const flagged = flow.waitForSignal('b').then(() => (isSet = true))
    await Promise.race([wait(flow).then(String), flagged, flow.sleep('idle', 200)])
    for (const name of ['first', 'second']) await flow.sleep(name, 1_000)
    return [isSet, await flow.waitForSignal('a')]
  })
  for (const name of 'ab') await runs.signal('r', name, name)
  expect((await runs.wait('r')).result).toEqual([false, 'a'])
})
