import { expect, it } from 'vitest'
import { job } from '../../../../src/features/jobs/job/job.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

class Model {
  constructor(private readonly fields) {}
  toJSON() {
    return this.fields
  }
}

it(
  'stores a model in an input or result through toJSON',
  withNode(async ({ node }) => {
    const echo = job(node, 'echo')
    echo.consume((input) => new Model({ input }))
    await node.start()
    const [at, bytes] = [new Date(5), Buffer.from('a')]
    const end = await echo.run({ users: [new Model({ at, bytes, team: new Model({ id: 1n }) })] })
    expect(end).toEqual({
      status: 'completed',
      result: { input: { users: [{ at, bytes, team: { id: 1n } }] } },
    })
  }),
)

it(
  'refuses a model whose toJSON throws or never ends',
  withNode(async ({ node }) => {
    const endless = () => Object.assign(new Model(), { toJSON: () => ({ next: endless() }) })
    const broken = Object.assign(new Model(), { toJSON: () => JSON.parse('{') })
    for (const input of [endless(), broken]) {
      await expect(job(node, 'echo').begin(input)).rejects.toMatchObject({ outcome: 'invalid' })
    }
  }),
)

it(
  'tells long unique keys apart by their last character',
  withNode(async ({ node }) => {
    const begin = (last) => job(node, 'scan').begin(1, { unique: { key: 'x'.repeat(999) + last } })
    const [first, other, repeat] = [await begin('a'), await begin('b'), await begin('a')]
    expect([other.isNew, repeat.isNew, repeat.id]).toEqual([true, false, first.id])
  }),
)
