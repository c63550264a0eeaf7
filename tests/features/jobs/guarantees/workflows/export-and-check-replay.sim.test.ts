/** The fields of an exported run, and what `checkReplay` makes of them. */
import { workflow } from 'holdfast/jobs'
import { checkReplay, testNode } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { nothing } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'

test('export gives the state of each run, and omits one that is deleted meanwhile', async (fixture) => {
  const runs = workflow(fixture.node, 'w', { version: 2 }, (input, flow) =>
    input === 'waits'
      ? flow.waitForSignal('go')
      : flow.step('a', input === 'hangs' ? hang : nothing),
  )
  const parent = workflow(fixture.node, 'p', {}, (_, flow) => flow.run('c', runs, 'child'))
  await parent.run(null, { id: 'p' })
  for (const id of ['waits', 'hangs', 'gone']) await runs.begin(id, { id })
  await runs.signal('waits', 'other', undefined, { id: 'k' })
  await fixture.pass(500)
  const store = await fixture.node.port('jobs')
  const { get } = store
  store.get = async (...parameters) => (await get(...parameters)).filter(({ id }) => id !== 'gone')
  const exported = Object.fromEntries((await runs.export()).map((run) => [run.input, run]))
  const common = {
    format: 1,
    workflow: 'w',
    version: 2,
    isStrict: true,
    rules: 3,
    entries: expect.any(Array),
  }
  expect(exported).toStrictEqual({
    waits: { ...common, id: 'waits', input: 'waits', status: 'running', isInDoubt: false },
    hangs: { ...common, id: 'hangs', input: 'hangs', status: 'running', isInDoubt: true },
    child: {
      ...common,
      id: expect.any(String),
      input: 'child',
      status: 'completed',
      isInDoubt: false,
      parent: { name: 'p', id: 'p', key: expect.any(String) },
    },
  })
  expect(exported.waits.entries.filter((entry) => 'key' in entry)).toStrictEqual([
    {
      key: 'signal:5:other:k',
      value: {
        type: 'signal',
        name: 'other',
        digest: expect.any(String),
        atMs: expect.any(Number),
      },
    },
  ])
})

describe('checkReplay', () => {
  async function exportOf(code, { cancels = false, options = {} } = {}) {
    const node = testNode({ observe: [] })
    const runs = workflow(node, 'w', options, code)
    await node.start()
    await runs.begin('input', { id: 'r' })
    await node.advance(100)
    if (cancels) await runs.cancel('r')
    await node.advance(100)
    const [run] = await runs.export()
    await node.stop()
    return run
  }
  const misfitsOf = async (run, code, options = {}) =>
    (await checkReplay((node) => workflow(node, 'w', options, code), [run])).misfits
  const stepping = (name) => async (input, flow) => {
    await flow.step(name(input, flow), nothing)
    await flow.waitForSignal('go')
  }

  it('gives the function the input and the id of the parent', async () => {
    const run = await exportOf(stepping(() => 'input p'))
    const code = stepping((input, flow) => `${input} ${flow.parentId}`)
    expect(await misfitsOf({ ...run, parent: { name: 'n', id: 'p', key: 'k' } }, code)).toEqual([])
    expect(await misfitsOf(run, code)).toMatchObject([{ got: 'step "input undefined"' }])
  })

  it('reports a missing version or workflow', async () => {
    const run = await exportOf(nothing)
    for (const [name, version] of [
      ['w', 2],
      ['other', 1],
    ]) {
      const expected = `version ${version} of workflow "${name}"`
      expect(await misfitsOf({ ...run, workflow: name, version }, nothing)).toEqual([
        {
          workflow: name,
          id: 'r',
          expected,
          got: 'no such definition',
          reason: `the code does not define ${expected}; keep it until its runs have ended`,
        },
      ])
    }
  })

  it('applies a new schema only to an input that no worker has checked', async () => {
    const code = stepping((input) => input)
    const run = await exportOf(code, { options: { schema: z.string() } })
    const options = { schema: z.number() }
    expect(await misfitsOf(run, code, options)).toEqual([])
    const got = expect.stringContaining('input of workflow "w"')
    expect(await misfitsOf({ ...run, entries: [] }, code, options)).toEqual([
      { workflow: 'w', id: 'r', expected: 'an input that matches the schema', got, reason: got },
    ])
  })

  it('accepts an added step only in a run of release 0.3 that ignores its result', async () => {
    const code = stepping(() => 'a')
    const run = await exportOf(code)
    const ignores = async (input, flow) => {
      await flow.step('added', nothing)
      await code(input, flow)
    }
    const uses = async (input, flow) => (await flow.step('added', nothing)) && code(input, flow)
    const old = { ...run, isStrict: false }
    expect(await misfitsOf(run, ignores)).toHaveLength(1)
    expect(await misfitsOf(old, ignores)).toHaveLength(0)
    expect(await misfitsOf(old, uses)).toHaveLength(1)
  })

  it('replays the cleanup of a cancelled run', async () => {
    const code = (name) => (_, flow) => {
      flow.onCancel('tidy', async (cleanup) => {
        await cleanup.step(name, nothing)
        await cleanup.sleep('cool', 60_000)
      })
      return flow.waitForSignal('go')
    }
    const run = await exportOf(code('a'), { cancels: true })
    expect(await misfitsOf(run, code('a'))).toEqual([])
    for (const isStrict of [true, false])
      expect(await misfitsOf({ ...run, isStrict }, code('b'))).toMatchObject([
        { expected: expect.stringContaining('"a"') },
      ])
  })

  it('accepts other code for a cancelled run with nothing to undo, unless it is in doubt', async () => {
    const run = await exportOf(
      stepping(() => 'a'),
      { cancels: true },
    )
    const changed = stepping(() => 'b')
    expect(await misfitsOf(run, changed)).toHaveLength(0)
    expect(await misfitsOf({ ...run, isInDoubt: true }, changed)).toHaveLength(1)
  })

  it('refuses what export has not given', async () => {
    const run = await exportOf(stepping(() => 'a'))
    const expected = 'expected one of the runs that export() of a workflow gives'
    const changes = [
      { format: 2 },
      { workflow: 1 },
      { id: 1 },
      { entries: {} },
      { input: undefined },
    ]
    for (const change of changes)
      await expect(misfitsOf({ ...run, ...change }, nothing)).rejects.toThrow(
        `a history is an object; ${expected}`,
      )
    const entries = [run.entries[0], { value: { type: 'unknown' } }]
    await expect(misfitsOf({ ...run, entries }, nothing)).rejects.toMatchObject({
      message: `entry 1 of the history "r" cannot be read; ${expected}`,
      cause: expect.any(Error),
    })
  })
})
