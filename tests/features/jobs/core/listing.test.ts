import { expect, it } from 'vitest'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { job } from '../../../../src/features/jobs/job/job.ts'
import { workflow } from '../../../../src/features/jobs/workflow/workflow.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const [known, unknown] = ['k', 'u'].map((letter) => letter.repeat(32))

async function byId(listed): Promise<Record<string, object>> {
  const found = {}
  for await (const one of listed) found[one.id] = one
  return found
}

async function work(input, { progress }) {
  await progress(50)
  return input === 'refuse' ? refuse('sold out') : input
}

const kinds = {
  job(node) {
    job(node, 'export').consume(work)
    return job(node, 'export')
  },
  workflow: (node) => workflow(node, 'export', {}, work),
}

for (const [kind, define] of Object.entries(kinds)) {
  it(
    `lists a ${kind} of an unknown secret with the reason, and those behind it`,
    withNode(
      async ({ node, another }) => {
        const exporting = define(node)
        await exporting.begin('readable', { id: 'oldest' })
        await sleep(node.runtime.timers, 10)
        await using rotated = another({ secrets: [unknown, known] })
        const other = define(rotated)
        await rotated.start()
        await other.wait('oldest')
        await other.run('May', { id: 'completed', group: 'ann' })
        await other.run('refuse', { id: 'failed' })
        await exporting.begin('June', { id: 'own', delayMs: 60_000 })

        const reason = { code: 'unavailable', message: expect.stringContaining('secret') }
        const { oldest, completed, failed, own } = await byId(exporting.list())
        expect(own).toMatchObject({ input: 'June' })
        expect(own).not.toHaveProperty('unreadable')
        expect(oldest).toMatchObject({ input: 'readable', unreadable: { result: reason } })
        expect(oldest.unreadable).not.toHaveProperty('input')
        expect(completed).toMatchObject({
          status: 'completed',
          group: 'ann',
          input: undefined,
          result: undefined,
          unreadable: { input: reason, result: reason },
        })
        expect(failed).toMatchObject({
          error: { message: expect.stringContaining('cannot be read') },
          unreadable: { error: reason },
        })
        if (kind === 'job') expect(completed.unreadable.progress).toMatchObject(reason)
        await expect(exporting.find('completed')).rejects.toMatchObject(reason)
      },
      { observe: [], secrets: [known] },
    ),
  )
}

it(
  'lists a job whose stored input or meta is damaged',
  withNode(async ({ node }) => {
    const exporting = job(node, 'export')
    await exporting.begin('May', { id: 'whole' })
    const stored = { input: '1', meta: '{}', group: '', priority: 0, delayMs: 0, hasParent: false }
    await (await node.port('jobs')).add('export', [
      { ...stored, id: 'input', input: '{"cut' },
      { ...stored, id: 'meta', meta: '{"cut' },
    ])
    const damaged = { status: 'waiting', unreadable: { input: { name: 'SyntaxError' } } }
    expect(await byId(exporting.list())).toMatchObject({
      whole: { input: 'May' },
      input: damaged,
      meta: damaged,
    })
  }),
)
