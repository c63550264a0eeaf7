/** A replay gets the same values, and a value that cannot be recorded is reported. */
import { expect } from 'vitest'
import { nothing, range } from '../helpers.ts'
import { test } from '../virtual-time.ts'
import { begun } from './helpers.ts'

const about = { workflow: 'w', id: 'r' }

test('random values have their format, and are the same in a replay', async (fixture) => {
  const seen = []
  const runs = await begun(fixture, (flow) => {
    seen.push({ ids: range(25).map(() => flow.uuid()), share: flow.random(), atMs: flow.now() })
    return flow.sleep('z', 150)
  })
  await runs.wait('r')
  const [{ ids, share, atMs }] = seen
  expect(seen).toEqual([seen[0], seen[0]])
  for (const id of ids) expect(id).toMatch(/^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-.{4}-[\da-f]{12}$/)
  expect(new Set(ids.map((id) => id[19]))).toEqual(new Set('89ab'))
  expect(new Set(ids).size).toBe(25)
  expect(share > 0 && share < 1).toBe(true)
  expect(atMs % 1).toBe(0)
})

test('a second reply is dropped with a warning, and one that cannot be stored is an error', async (fixture) => {
  const runs = await begun(fixture, async (flow) => {
    const { reply } = await flow.waitForRequest('twice')
    reply(1)
    reply(2)
    const next = await flow.waitForRequest('bad')
    next.reply(nothing)
  })
  expect(await runs.ask('r', 'twice')).toBe(1)
  expect(fixture.events('workflowValueDropped')).toMatchObject([
    { ...about, what: 'a reply', error: 'InvalidArgumentError: the request has a reply already' },
  ])
  await fixture.pass(100)
  await expect(runs.ask('r', 'bad')).rejects.toThrow(
    'the run has handled the request, but its reply cannot be stored',
  )
})

test('each kind of dropped value is reported once', async (fixture) => {
  await begun(fixture, async (flow) => {
    const { reply } = await flow.waitForRequest('bad')
    for (const _ of range(2)) {
      reply(nothing)
      flow.progress(nothing)
      flow.tag({ a: 7 })
    }
  }).then((runs) => runs.ask('r', 'bad').catch(nothing))
  expect(fixture.events('workflowValueDropped')).toMatchObject([
    { what: 'a reply', error: expect.stringContaining('its reply cannot be stored') },
    { what: 'progress' },
    { what: 'tags', error: expect.stringContaining('tags in flow.tag()') },
  ])
})
