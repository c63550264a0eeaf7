import { expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { job } from '../../../../src/features/jobs/job/job.ts'
import { workflow } from '../../../../src/features/jobs/workflow/workflow.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'

/** The jobs are in another database than the transactions, so `beginIn` goes through the outbox. */
function test(name, body): void {
  it(name, () => {
    const database = userDatabase()
    const run = ({ node }) => body({ node, database, pass: (ms) => sleep(node.runtime.timers, ms) })
    const options = { observe: [], secrets: ['s'.repeat(32)], database: sqlite(database as never) }
    return withNode(run, options)()
  })
}

async function listedIds(jobs, options): Promise<string[]> {
  const ids = []
  for await (const { id } of jobs.list(options)) ids.push(id)
  return ids.sort()
}

const kinds = {
  job(node) {
    job(node, 'media').consume(() => {})
    return job(node, 'media')
  },
  workflow: (node) => workflow(node, 'media', {}, () => {}),
}

for (const [kind, define] of Object.entries(kinds)) {
  test(`every way to begin a ${kind} stores a copy of its tags`, async ({
    node,
    database,
    pass,
  }) => {
    const media = define(node)
    await node.start()
    const original = JSON.parse('{"customer":"c7","__proto__":"text","constructor":"too"}')
    const variants = {
      begin: (options) => media.begin(0, options),
      beginAll: (options) => media.beginAll([{ input: 0, ...options }]),
      beginIn: (options) => database.transact((tx) => media.beginIn(tx, 0, options)),
      run: (options) => media.run(0, options),
    }
    for (const [id, begin] of Object.entries(variants)) {
      const tags = { ...original }
      const beginning = begin({ id, tags })
      tags.customer = 'changed'
      await beginning
    }
    await media.begin(0, { id: 'empty', tags: {} })
    await media.begin(0, { id: 'other', tags: { customer: 'c8' } })
    await pass(10_000)
    for (const id of Object.keys(variants))
      expect(Object.entries((await media.find(id)).tags).sort()).toEqual(
        Object.entries(original).sort(),
      )
    expect(await media.find('empty')).not.toHaveProperty('tags')
    expect(await listedIds(media, { tags: original })).toEqual(Object.keys(variants))
    expect(await listedIds(media, { tags: { customer: 'c8', constructor: 'too' } })).toEqual([])
    expect(await listedIds(media, { tags: {} })).toHaveLength(6)
  })
}

test('a handler gets the tags of the last debounced call, or an empty object', async ({
  node,
  database,
}) => {
  const media = job(node, 'media')
  media.consume((_, { tags }) => tags)
  await node.start()
  const debounce = { key: 'k', delayMs: 20_000 }
  const begin = (tags) => database.transact((tx) => media.beginIn(tx, 0, { debounce, tags })).id
  const ids = [begin({ first: '1' }), begin({ last: '2' })]
  for (const id of ids)
    expect(await media.wait(id)).toEqual({ status: 'completed', result: { last: '2' } })
  expect(await media.run(0)).toEqual({ status: 'completed', result: {} })
})

it('a tagged job that 0.6 has left in the outbox is relayed', () => {
  const database = userDatabase()
  // Without secrets, which would bind the row to its target.
  return withNode(
    async ({ node }) => {
      const media = job(node, 'media')
      await node.start()
      database.transact((tx) => {
        media.beginIn(tx, 0, { id: 'a', tags: { a: 'b' } })
        tx.prepare("UPDATE holdfast_outbox SET target = 'job-inlet/holdfast-jobs-2'").run()
      })
      await sleep(node.runtime.timers, 10_000)
      expect(await listedIds(media, { tags: { a: 'b' } })).toEqual(['a'])
    },
    { database: sqlite(database as never) },
  )()
})

test('list checks its tags', async ({ node }) => {
  await expect(listedIds(job(node, 'media'), { tags: { customer: 7 } })).rejects.toThrow(
    '"customer" in tags of list() of job "media" is 7; expected a string of 1 to 200 characters',
  )
})

test('a store that keeps no tags refuses them, and nothing else', async ({ node, database }) => {
  const media = job(node, 'media')
  await node.start()
  Object.assign(await node.port('jobs'), { output: undefined })
  const options = { tags: { a: 'b' } }
  const calls = [
    () => media.begin(0, options),
    () => media.beginAll([{ input: 0, ...options }]),
    () => media.run(0, options),
    async () => database.transact((tx) => media.beginIn(tx, 0, options)),
    () => listedIds(media, options),
  ]
  for (const call of calls)
    await expect(call()).rejects.toMatchObject({ code: 'capability-missing' })
  await media.begin(0, { id: 'plain', tags: {} })
  expect(await listedIds(media, {})).toEqual(['plain'])
})
