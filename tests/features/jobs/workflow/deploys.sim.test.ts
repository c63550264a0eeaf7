import { describe, expect, it } from 'vitest'
import { workflow } from '../../../../src/features/jobs/workflow/workflow.ts'
import { withWorkflows } from '../../../scenarios/workflow/fixture.sim.ts'

/** Runs `before` until it waits, then deploys `after` and sends the signal `go`. */
async function deployOver(
  { node, pass, deploy },
  before,
  after,
  { isSignalled = true, isKilled = false } = {},
) {
  const ran = []
  const undone = []
  const define = (code) => (on) =>
    workflow(on, 'w', { ttlMs: 500 }, (_, flow) => {
      const compensate = (result) => void undone.push(result)
      const step = (name, result = name) =>
        flow.step(name, () => ran.push(name) && result, { compensate })
      return code(step, flow)
    })
  const client = workflow(node, 'w', { concurrency: 0 }, () => {})
  const old = await deploy(define(before))
  await old.app.begin(null, { id: 'r' })
  await pass(500)
  if (isKilled) old.kill()
  else await old.node.stop()
  const current = await deploy(define(after))
  if (isSignalled) await client.signal('r', 'go')
  await pass(3_000)
  return { ran, undone, client, current, define }
}

const original = async (step, flow) => {
  const results = [await step('a'), await step('b')]
  await flow.waitForSignal('go')
  return [...results, await step('c')]
}

describe('a deploy', () => {
  const differences = {
    'adds a step': [
      (step, flow) => step('new').then(() => original(step, flow)),
      'step "a"',
      'step "new"',
    ],
    'adds a step before the open wait': [
      async (step, flow) => [
        await step('a'),
        await step('b'),
        await step('new'),
        await flow.waitForSignal('go'),
      ],
      'wait for signal "go"',
      'step "new"',
    ],
    'reorders steps': [async (step) => [await step('b'), await step('a')], 'step "a"', 'step "b"'],
    'tries another step first': [
      async (step, flow) => ((await step('new')) ? flow.waitForSignal('go') : original(step, flow)),
      'step "a"',
      'step "new"',
    ],
    'returns early': [(step) => step('a'), 'step "b"', 'the end of the function'],
  }
  for (const [change, [changed, expected, got]] of Object.entries(differences)) {
    it(
      `that ${change} parks the run, does nothing, and says what differs`,
      withWorkflows(async (fixture) => {
        const { ran, undone, client, current, define } = await deployOver(
          fixture,
          original,
          changed,
        )
        const { parked, signals } = await client.find('r')
        expect(parked).toMatchObject({ cause: 'code', expected, got })
        expect(parked.reason).toContain('flow.patched()')
        expect([ran, undone, signals.length]).toEqual([['a', 'b'], [], 1])
        await current.node.stop()
        await fixture.deploy(define(original))
        expect((await client.wait('r')).result).toEqual(['a', 'b', 'c'])
      }),
    )
  }

  it(
    'that removes the first of two steps of one name never gives its result to the second',
    withWorkflows(async (fixture) => {
      const rest = async (step, flow, name = 'balance') => {
        await step('check')
        await flow.waitForSignal('go')
        return step(name, 'fresh')
      }
      const before = (step, flow) => step('balance', 'stale').then(() => rest(step, flow))
      const { client, current, define } = await deployOver(fixture, before, rest)
      await client.skip('r')
      await fixture.pass(1_000)
      expect((await client.find('r')).parked.reason).toContain('give it another name')
      await current.node.stop()
      await fixture.deploy(define((step, flow) => rest(step, flow, 'new balance')))
      await client.skip('r')
      expect((await client.wait('r')).result).toBe('fresh')
    }),
  )

  it(
    'may remove a sleep that the run has left behind, and add or remove a value of its own name',
    withWorkflows(async (fixture) => {
      const before = async (step, flow) => {
        await flow.sleep('pause', 10)
        flow.now('removed')
        return original(step, flow)
      }
      const { client } = await deployOver(fixture, before, async (step, flow) => {
        flow.uuid('added')
        await original(step, flow)
        await flow.sleep('pause', 60_000)
        return flow.patched('late')
      })
      expect((await client.find('r')).steps.at(-1)).toMatchObject({ number: 2, status: 'waiting' })
      expect((await client.wait('r')).result).toBe(true)
    }),
  )

  for (const [change, counts] of [
    ['adds', [1, 2]],
    ['removes', [2, 1]],
  ]) {
    it(
      `that ${change} one of two unnamed values parks the run`,
      withWorkflows(async (fixture) => {
        const [before, after] = counts.map((count) => (step, flow) => {
          for (let made = 0; made < count; made++) flow.uuid()
          return original(step, flow)
        })
        const { client } = await deployOver(fixture, before, after)
        expect((await client.find('r')).parked.reason).toContain('flow.uuid() #2')
      }),
    )
  }

  it(
    'with a TypeError after the last stored call undoes nothing, and the fix is not yet passed',
    withWorkflows(async (fixture) => {
      const upTo = (last) => async (step, flow) => {
        await Promise.all([
          step('a')
            .then(() => step('b'))
            .then(() => flow.waitForSignal('go')),
        ])
        return last(flow)
      }
      const { client, undone, current, define } = await deployOver(
        fixture,
        original,
        upTo(() => null.city),
      )
      expect((await client.find('r')).parked).toMatchObject({ error: { name: 'TypeError' } })
      await current.node.stop()
      await fixture.deploy(define(upTo((flow) => flow.patched('fix'))))
      expect([(await client.wait('r')).result, undone]).toEqual([true, []])
    }),
  )

  const renamed = async (step, flow) => {
    const results = [await step('a'), await step('b2')]
    await flow.waitForSignal('go')
    return [...results, await step('c')]
  }

  it(
    'that renames a step parks before the work is done again, and a rollback continues the run',
    withWorkflows(async (fixture) => {
      const { ran, client, current, define } = await deployOver(fixture, original, renamed)
      await fixture.pass(25_000)
      expect(await client.find('r')).toMatchObject({
        status: 'parked',
        parked: { cause: 'code', step: 'b' },
      })
      expect(fixture.events('workflowParked')).toMatchObject([
        { reason: expect.stringContaining('expected step "b", but got step "b2"') },
      ])
      expect(ran).toEqual(['a', 'b'])
      await current.node.stop()
      await fixture.deploy(define(original))
      expect((await client.wait('r')).result).toEqual(['a', 'b', 'c'])
      expect(ran).toEqual(['a', 'b', 'c'])
    }),
  )

  it(
    'that renames a step also parks a run whose process was killed',
    withWorkflows(async (fixture) => {
      const hanging = async (step, flow) => [
        await step('a'),
        await step('b'),
        await flow.step('x', () => new Promise(() => {})),
      ]
      const { ran, client } = await deployOver(fixture, hanging, renamed, { isKilled: true })
      expect((await client.find('r')).status).toBe('parked')
      expect(ran).toEqual(['a', 'b'])
    }),
  )

  it(
    'that removes a step parks the run, until an operator skips it',
    withWorkflows(async (fixture) => {
      const { client } = await deployOver(fixture, original, async (step, flow) => {
        const a = await step('a')
        await flow.waitForSignal('go')
        return a
      })
      expect((await client.find('r')).parked.step).toBe('b')
      expect(await client.skip('r', 'b')).toBe(true)
      expect((await client.wait('r')).result).toBe('a')
    }),
  )

  it(
    'whose code throws before the stored steps parks the run, so no compensation is lost',
    withWorkflows(async (fixture) => {
      const { client } = await deployOver(fixture, original, () => null.property)
      expect((await client.find('r')).parked).toMatchObject({
        cause: 'code',
        error: { name: 'TypeError' },
      })
    }),
  )

  it(
    'that adds a step does not run it after a cancel, and compensates after a rollback',
    withWorkflows(async (fixture) => {
      const added = (step, flow) => step('new').then(() => original(step, flow))
      const { client, undone, ran, current, define } = await deployOver(fixture, original, added, {
        isSignalled: false,
      })
      await client.cancel('r')
      await fixture.pass(1_000)
      expect((await client.find('r')).status).toBe('parked')
      await current.node.stop()
      await fixture.deploy(define(original))
      expect(await client.wait('r')).toEqual({ status: 'cancelled' })
      expect([ran, undone]).toEqual([
        ['a', 'b'],
        ['b', 'a'],
      ])
    }),
  )

  it(
    'with flow.patched keeps old runs on the old branch, up to the point that they have passed',
    withWorkflows(async (fixture) => {
      const { client } = await deployOver(fixture, original, async (step, flow) => {
        const results = [await step('a'), await step(flow.patched('early') ? 'b2' : 'b')]
        await flow.waitForSignal('go')
        await flow.sleep('nap', 6_000)
        return [...results, flow.patched('early'), flow.patched('late')]
      })
      expect((await client.wait('r')).result).toEqual(['a', 'b', false, true])
      await client.signalOrBegin('fresh', 'go', null, null)
      expect((await client.wait('fresh')).result).toEqual(['a', 'b2', true, true])
    }),
  )
})

describe('a process', () => {
  const versioned = (node, version) =>
    workflow(node, 'w', { version }, (_, flow) => flow.waitForSignal('go').then(() => version))

  it(
    'that lacks the version of a run reports it, and leaves it to one that has it',
    withWorkflows(async ({ node, pass, deploy, events }) => {
      const old = await deploy((on) => versioned(on, 1))
      await old.app.begin(null, { id: 'old' })
      await old.node.stop()
      const second = versioned(node, 2)
      await second.signal('old', 'go')
      await second.signalOrBegin('new', 'go', null, null)
      await pass(12_000)
      expect(events('workflowVersionMissing')).toEqual([{ workflow: 'w', id: 'old', version: 1 }])
      versioned(node, 1)
      expect([(await second.wait('old')).result, (await second.wait('new')).result]).toEqual([1, 2])
      expect(() => versioned(node, 2)).toThrow('is defined already')
      expect(() => workflow(node, 'w', { version: 3, retainMs: 1 }, () => {})).toThrow(
        'its versions share',
      )
    }),
  )

  it(
    'that lacks the secret of a run does the same',
    withWorkflows(async ({ pass, deploy, events }) => {
      const secrets = ['a secret that is long enough to be accepted here']
      const define = (on) => versioned(on, 1)
      const owner = await deploy(define, { secrets })
      await owner.app.begin(null, { id: 'r', delayMs: 1_000 })
      await owner.app.signal('r', 'go')
      await owner.node.stop()
      const stranger = await deploy(define, {
        secrets: ['another secret that is long enough to be accepted'],
      })
      await pass(12_000)
      expect(events('workflowUnreadable')[0]).toMatchObject({ id: 'r' })
      await stranger.node.stop()
      const { app } = await deploy(define, { secrets })
      expect(await app.wait('r')).toEqual({ status: 'completed', result: 1 })
    }),
  )
})
