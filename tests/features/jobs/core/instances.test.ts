import { expect, it } from 'vitest'
import { job } from '../../../../src/features/jobs/job/job.ts'
import { workflow } from '../../../../src/features/jobs/workflow/workflow.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

class Row {
  at = new Date(5)
  parse = () => 1
  types = { parsers: [() => 1], parse() {} }
  save() {}
}
class Money {
  #cents = 3n
  toJSON() {
    return { cents: this.#cents }
  }
}
class Secret {
  #text = 'a'
  reveal() {
    return this.#text
  }
}

const given = () => [new Row(), undefined, new Map([[1, new Set([new Money()])]])]
const stored = [
  { at: new Date(5), types: { parsers: [undefined] } },
  undefined,
  new Map([[1, new Set([{ cents: 3n }])]]),
]

it(
  'stores an instance in the input or result of a job as its toJSON() or its fields',
  withNode(async ({ node }) => {
    const echo = job(node, 'echo')
    echo.consume((input) => [input, given()])
    await node.start()
    expect((await echo.run(given())).result).toStrictEqual([stored, stored])
  }),
)

it(
  'gives a workflow the stored form of an instance, also before any replay',
  withNode(async ({ node }) => {
    const seen = []
    const child = workflow(node, 'child', given)
    const runs = workflow(node, 'runs', async (input, flow) => {
      seen.push(input)
      seen.push(await flow.step('query', given))
      seen.push(await flow.run('child', child, given()))
      seen.push(await flow.waitForSignal('go'))
      const request = await flow.waitForRequest('ask')
      seen.push(request.payload)
      request.reply(given())
      return given()
    })
    await node.start()
    const { id } = await runs.begin(given())
    await runs.signal(id, 'go', given())
    expect(await runs.ask(id, 'ask', given())).toStrictEqual(stored)
    expect((await runs.wait(id)).result).toStrictEqual(stored)
    for (const value of seen) expect(value).toStrictEqual(stored)
  }),
)

it(
  'keeps the cycles and repeated references of entities',
  withNode(async ({ node }) => {
    const row = new Row()
    row.lines = [Object.assign(new Row(), { row })]
    const jobs = job(node, 'jobs')
    const { input } = await jobs.find((await jobs.begin([row, row])).id)
    expect(input[0].lines[0].row).toBe(input[1])
  }),
)

it(
  'refuses what would lose content, and names its path',
  withNode(async ({ node }) => {
    for (const lost of [new Secret(), new Error('a'), Promise.resolve(), () => 1]) {
      await expect(job(node, 'jobs').begin({ row: new Row(), lost })).rejects.toMatchObject({
        outcome: 'invalid',
        message: expect.stringContaining('at lost'),
      })
    }
  }),
)

it(
  'names the remedy when a loop repeats the sleep that has lost a race',
  withNode(async ({ node }) => {
    const runs = workflow(node, 'runs', async (_, flow) => {
      for (;;) await Promise.race([flow.waitForSignal('item'), flow.sleep('idle', 60_000)])
    })
    await node.start()
    const { id } = await runs.begin()
    await runs.signal(id, 'item')
    for await (const { status } of runs.watch(id)) if (status === 'parked') break
    expect((await runs.find(id)).parked.reason).toMatch(/abort.*waitForAny/)
  }),
)

it(
  "parks a run that passes an instance from its schema's output to continueAsNew",
  withNode(async ({ node }) => {
    const validate = (euros) => ({ value: Object.assign(new Row(), { toJSON: () => 100 * euros }) })
    const schema = { '~standard': { version: 1, vendor: 'test', validate } }
    const runs = workflow(node, 'runs', { schema }, (cents, flow) =>
      cents.toJSON() === 100 ? flow.continueAsNew(cents) : cents,
    )
    await node.start()
    const { id } = await runs.begin(1)
    for await (const { status } of runs.watch(id)) if (status === 'parked') break
    expect((await runs.find(id)).parked.reason).toContain('parse: true')
  }),
)
