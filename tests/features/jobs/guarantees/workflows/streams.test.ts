/** Streams, tags and progress of a run. */
import { workflow } from 'holdfast/jobs'
import { testNode } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { range } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'

async function all(items) {
  const found = []
  for await (const item of items) found.push(item)
  return found
}
const valuesOf = async (items) => (await all(items)).map(({ value }) => value)

describe('a stream', () => {
  test('has each value of the function once, over replays and continuations', async ({
    node,
    deploy,
  }) => {
    const define = (concurrency) => (on) =>
      workflow(on, 'w', { concurrency, retainMs: 0 }, async (pass, flow) => {
        for (const at of range(2)) {
          flow.emit('n', `${pass}.${at}`)
          flow.emit('other', at)
          await flow.sleep('nap', 1_000)
        }
        if (pass === 0) return flow.continueAsNew(1)
        flow.emit('n', 'last')
      })
    await deploy(define(1))
    const runs = define(0)(node)
    await runs.begin(0, { id: 'r' })
    const items = await all(runs.stream('r', 'n'))
    expect(items.map(({ value }) => value)).toEqual(['0.0', '0.1', '1.0', '1.1', 'last'])
    expect(await valuesOf(runs.stream('r', 'n', { after: items[2].cursor }))).toEqual([
      '1.1',
      'last',
    ])
  })

  test('has the values of a step while it runs, with their attempt', async ({
    node,
    deploy,
    pass,
  }) => {
    const define = (concurrency) => (on) =>
      workflow(on, 'w', { concurrency, ttlMs: 500 }, (_, flow) =>
        flow.step('write', async ({ emit, attempt }) => {
          emit('text', 'a')
          await (attempt === 1 ? hang() : pass(10))
          emit('text', 'b')
        }),
      )
    const worker = await deploy(define(1))
    const runs = define(0)(node)
    await runs.begin(null, { id: 'r' })
    const seen = []
    for await (const { value, step, attempt } of runs.stream('r', 'text')) {
      if (seen.push([value, step, attempt]) > 1) continue
      worker.kill()
      await deploy(define(1))
    }
    expect(seen).toEqual([
      ['a', 'write', 1],
      ['a', 'write', 2],
      ['b', 'write', 2],
    ])
  })

  test('repeats no value after a deploy has added one before it', async ({ deploy, pass }) => {
    const define = (first) => (node) =>
      workflow(node, 'w', {}, async (_, flow) => {
        for (const value of first) flow.emit('n', value)
        await flow.waitForSignal('go')
        flow.emit('n', 'b')
        await pass(5)
        flow.emit('n', 'c')
      })
    const old = await deploy(define(['a']))
    await old.app.begin(null, { id: 'r' })
    await pass(500)
    await old.node.stop()
    const { app } = await deploy(define(['new', 'a']))
    await app.signal('r', 'go')
    expect(await valuesOf(app.stream('r', 'n', { after: null }))).toEqual(['a', 'b', 'c'])
  })

  test('is not part of the history', async ({ node }) => {
    const runs = workflow(node, 'w', {}, (_, flow) =>
      flow.step('many', ({ emit }) => range(3_000).forEach((at) => void emit('n', at))),
    )
    await runs.run(null, { id: 'r' })
    expect(await valuesOf(runs.stream('r', 'n'))).toEqual(range(3_000))
    expect((await runs.export())[0].entries.length).toBeLessThan(10)
  })

  test('refuses an unknown run, and a cursor of another', async ({ node, pass }) => {
    const runs = workflow(node, 'w', {}, (_, flow) => flow.emit('n', 1))
    await runs.run(null, { id: 'a' })
    await pass(5)
    await runs.run(null, { id: 'b' })
    const [{ cursor }] = await all(runs.stream('a', 'n'))
    for (const after of [cursor, 'x', 7])
      await expect(all(runs.stream('b', 'n', { after }))).rejects.toThrow('expected the cursor')
    await expect(all(runs.stream('none', 'n'))).rejects.toThrow('has no id "none"')
  })

  const numbers = (node) =>
    workflow(node, 'w', {}, (run: string, flow) => {
      for (const at of range(run === 'old' ? 2 : 3)) flow.emit('n', `${run} ${at}`)
    })

  test('yields no value of a run that has replaced its own', async ({ node, pass }) => {
    const runs = numbers(node)
    await runs.run('old', { id: 'r' })
    const seen = []
    async function read() {
      for await (const { value } of runs.stream('r', 'n')) {
        if (seen.push(value) > 1) continue
        await pass(5)
        await runs.signalOrBegin('r', 'go', null, 'new')
        await runs.wait('r')
      }
    }
    await expect(read()).rejects.toMatchObject({ code: 'outcome-unknown' })
    expect(seen).toEqual(['old 0', 'old 1'])
  })

  it('refuses the cursor of a replaced run on a test node, whose time stands still', async () => {
    const node = testNode({ observe: [] })
    const runs = numbers(node)
    await node.start()
    await runs.run('old', { id: 'r' })
    const [{ cursor: after }] = await all(runs.stream('r', 'n'))
    await runs.signalOrBegin('r', 'go', null, 'new')
    await expect(all(runs.stream('r', 'n', { after }))).rejects.toThrow('expected the cursor')
    await node.stop()
  })
})

test('tags are changed once, also from a step, and find the run', async ({ node, pass }) => {
  const runs = workflow(node, 'w', {}, async (_, flow) => {
    flow.tag({ stage: 'open', draft: undefined })
    await flow.step('pay', () => flow.tag({ stage: 'paid' }))
    for (;;) await flow.sleep('nap', 1_000)
  })
  await runs.begin(null, { id: 'r', tags: { customer: 'c7', draft: 'yes' } })
  await pass(3_000)
  expect(await all(runs.list({ tags: { stage: 'paid' } }))).toMatchObject([{ id: 'r' }])
  expect((await runs.find('r')).tags).toEqual({ customer: 'c7', stage: 'paid' })
})

test('progress and tags that cannot be stored, and late values, are dropped with a warning', async ({
  node,
  events,
}) => {
  const runs = workflow(node, 'w', {}, async (_, flow) => {
    flow.progress('x'.repeat(20_000))
    flow.tag({ count: 1 })
    const late = {}
    await flow.step('a', ({ emit }) => void Object.assign(late, { emit }))
    for (const value of range(3)) late.emit('n', value)
    flow.progress('done')
  })
  await runs.run(null, { id: 'r' })
  expect(await runs.find('r')).toMatchObject({ status: 'completed', progress: 'done' })
  expect(events('workflowValueDropped').map(({ what }) => what)).toEqual([
    'progress',
    'tags',
    'a value of a stream',
  ])
})
