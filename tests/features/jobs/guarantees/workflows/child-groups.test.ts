import { job, workflow } from 'holdfast/jobs'
import { expect, it } from 'vitest'
import { withNode } from '../../../../../src/testing/with-node.ts'

it(
  'a child has the group of its run, unless it is given another',
  withNode(async ({ node }) => {
    const mail = job(node, 'mail')
    mail.consume(async (_, { id }) => (await mail.find(id)).group ?? null)
    const inner = workflow(node, 'inner', (_, flow) => flow.run('mail', mail, 1))
    const outer = workflow(node, 'outer', async (_, flow) => [
      await flow.run('nested', inner, 1),
      await flow.run('other', mail, 1, { group: 'shared' }),
    ])
    await node.start()
    expect(await outer.run(1, { group: 'ada' })).toMatchObject({ result: ['ada', 'shared'] })
    expect(await outer.run(1)).toMatchObject({ result: [null, 'shared'] })
  }),
)
