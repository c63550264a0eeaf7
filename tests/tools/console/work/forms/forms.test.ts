import { expect, it } from 'vitest'
import { z } from 'zod'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { job } from '../../../../../src/features/jobs/job/job.ts'
import { schedules } from '../../../../../src/features/jobs/schedules/schedules.ts'
import { workflow } from '../../../../../src/features/jobs/workflow/workflow.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { createActionLog } from '../../../../../src/tools/console/work/action-log.ts'
import { createWorkForms } from '../../../../../src/tools/console/work/forms/forms.ts'
import { createJobSource } from '../../../../../src/tools/console/work/jobs/source.ts'

const formsOf = (node) => createWorkForms(node, createActionLog(node))
const logOf = async (node) => (await createActionLog(node).list({ limit: 20 })).actions
const test = (name, body, options = {}) => it(name, withNode(body, { observe: [], ...options }))
const secret = '0123456789abcdefghijklmnopqrstuvwxyzABCDEFGH'
const begin = { form: 'begin', kind: 'job', name: 'export' }
const dayMs = 86_400_000

test('begins one job in the version of the workers, without its definition', async ({
  node,
  another,
}) => {
  const exporting = job(node, 'export', { version: 3 })
  exporting.consume((input) => input)
  await node.start()
  await using other = another()
  const forms = formsOf(other)
  const { values, hints } = await forms.form(begin)
  expect(values.version).toBe(3)
  expect(hints.input).toMatch(/^Not checked/)
  const fields = { ...values, input: '{"cents":{"$bigint":"7"}}', group: 'g', tags: { a: 'b' } }
  const submit = (changes = {}) =>
    forms.submit({ ...begin, fields: { ...fields, ...changes } }, 'ann')
  for (const [field, value] of [
    ['version', 1],
    ['version', undefined],
    ['priority', 1_001],
    ['input', '{'],
    ['input', '{"id":3544790567247868102}'],
    ['tags', { a: '' }],
    ['dueAtMs', 'soon'],
  ])
    expect((await submit({ [field]: value })).refusal.field).toBe(field)

  const both = await Promise.all([submit(), submit()])
  expect(both.map(({ isApplied }) => isApplied).sort()).toEqual([false, true])
  expect(await exporting.wait(values.id)).toEqual({ status: 'completed', result: { cents: 7n } })
  expect(await exporting.find(values.id)).toMatchObject({ group: 'g', tags: { a: 'b' } })
  expect((await submit({ input: '1' })).refusal.field).toBe('id')
  expect(await logOf(node)).toContainEqual(
    expect.objectContaining({ action: 'begin', user: 'ann', ids: [values.id], outcome: 'applied' }),
  )
})

test('checks the schema that this node has, and keeps the input out of the log', async ({
  node,
}) => {
  const schema = z.string().refine(() => false, { error: ({ input }) => `not ${input}` })
  job(node, 'export', { schema })
  await node.start()
  expect((await formsOf(node).form(begin)).hints.input).toMatch(/schema of export checks/)
  const fields = { id: 'a', version: 1, input: '"private"' }
  const { refusal } = await formsOf(node).submit({ ...begin, fields })
  expect(refusal).toEqual({ field: 'input', message: expect.stringContaining('is not valid') })
  expect(JSON.stringify(await logOf(node))).not.toContain('private')
})

test('gives a run the version and the time limit of its definition', async ({ node, another }) => {
  const order = workflow(node, 'order', { version: 2, timeoutMs: 60_000 }, (_, flow) =>
    flow.waitForSignal('never'),
  )
  await node.start()
  await using other = another()
  const request = { form: 'begin', kind: 'workflow', name: 'order' }
  const { values } = await formsOf(other).form(request)
  await formsOf(other).submit({ ...request, fields: values })
  expect((await order.wait(values.id)).error.code).toBe('deadline-exceeded')
})

test(
  'writes nothing unless it encrypts as the application does',
  async ({ node, another }) => {
    const exporting = job(node, 'export', { version: 2 })
    await node.start()
    await using keyless = another({ secrets: undefined })
    await using ahead = another({ secrets: [secret.toLowerCase(), secret] })
    await using same = another()
    const submit = (one) => formsOf(one).submit({ ...begin, fields: { id: 'b', version: 2 } })
    expect((await submit(keyless)).refusal.message).toMatch(/cannot tell/)
    await exporting.begin({}, { id: 'a' })
    for (const hasWorker of [false, true]) {
      if (hasWorker) exporting.consume(() => 'read')
      await sleep(node.runtime.timers, 2_000)
      expect((await submit(keyless)).refusal.message).toMatch(/console has no secret/)
      expect((await submit(ahead)).refusal.message).toMatch(/another secret/)
      expect((await formsOf(same).form(begin)).values.version).toBe(2)
    }
    expect((await submit(same)).isApplied).toBe(true)
    expect((await exporting.wait('b')).result).toBe('read')
  },
  { secrets: [secret] },
)

test('reschedules a job, unless it has changed or started', async ({ node, another }) => {
  const exporting = job(node, 'export', { version: 2 })
  exporting.consume((input) => input)
  await node.start()
  await exporting.begin({ at: new Date(0) }, { id: 'a', delayMs: dayMs, priority: 4 })
  await using other = another()
  const request = { form: 'reschedule', kind: 'job', name: 'export', id: 'a' }
  const submit = (fields) => formsOf(other).submit({ ...request, fields })
  const stale = (await formsOf(other).form(request)).values
  await exporting.reschedule('a', { input: { at: new Date(1) } })
  expect((await submit({ ...stale, input: '1' })).refusal.message).toMatch(/was changed/)

  const { input, revision } = (await formsOf(other).form(request)).values
  await submit({ input: input.replace('1970', '1971'), revision, dueAtMs: 0 })
  expect((await exporting.wait('a')).result).toEqual({ at: new Date(365 * dayMs + 1) })
  expect((await exporting.find('a')).priority).toBe(4)
  expect((await submit({ priority: 1 })).refusal.message).toMatch(/is completed/)
})

test('forks a run with links both ways, but not on top of undone work', async ({
  node,
  another,
}) => {
  let isBroken = true
  const order = workflow(node, 'order', {}, async (_, flow) => {
    await flow.step('quote', () => 1)
    await flow.step('reserve', () => 2, { compensate: () => {} })
    await flow.step('ship', () => isBroken && Promise.reject(new Error('down')), { attemptsMax: 1 })
  })
  await node.start()
  await order.run({}, { id: 'o' })
  isBroken = false
  await using other = another()
  const forms = formsOf(other)
  const request = { form: 'fork', kind: 'workflow', name: 'order', id: 'o' }
  const { refusal } = await forms.form({ ...request, fields: { before: 'ship' } })
  expect(refusal).toEqual({
    field: 'before',
    message: expect.stringContaining('fork before "reserve"'),
  })

  const { values } = await forms.form({ ...request, fields: { before: 'reserve' } })
  const submit = () => forms.submit({ ...request, fields: { ...values, before: 'reserve' } })
  expect([(await submit()).isApplied, (await submit()).isApplied]).toEqual([true, false])
  expect((await order.wait('o~fork-1')).status).toBe('completed')
  const linksOf = async (id) =>
    (await createJobSource(other, 'workflow').show('order', id)).facts.flatMap(
      ({ link }) => link?.id ?? [],
    )
  expect([await linksOf('o'), await linksOf('o~fork-1')]).toEqual([['o~fork-1'], ['o']])
})

test('creates a schedule whose jobs have the version of the workers', async ({ node, another }) => {
  const digest = job(node, 'digest', { version: 2 })
  const ran = new Promise((resolve) => digest.consume((input) => resolve(input)))
  schedules(node, 'digests', { to: digest })
  await node.start()
  await using other = another()
  const forms = formsOf(other)
  const request = { form: 'create', kind: 'schedule', name: 'digests' }
  const preview = (timing) => forms.form({ ...request, fields: { timing } })
  const { times } = await preview({ cron: '0 8 * * *', timeZone: 'Asia/Tokyo' })
  expect(times.map((atMs) => new Date(atMs).getUTCHours())).toEqual([23, 23, 23, 23, 23])
  expect((await preview({ cron: '0 25 * * *', timeZone: 'UTC' })).refusal.field).toBe('cron')
  expect((await preview({ cron: '0 8 * * *', timeZone: 'Mars' })).refusal.field).toBe('timeZone')
  expect((await preview({ everyMs: 5 })).refusal).toEqual({
    field: 'everyMs',
    message: 'the interval must be from 0.1 seconds to 36500 days',
  })

  const fields = {
    ...(await forms.form(request)).values,
    id: 'k',
    input: '7',
    timing: { everyMs: 60_000 },
  }
  const submit = (changes = {}) => forms.submit({ ...request, fields: { ...fields, ...changes } })
  expect([await submit(), await submit()]).toEqual([
    { id: 'k', isApplied: true },
    { id: 'k', isApplied: false },
  ])
  expect((await submit({ input: '8' })).refusal.field).toBe('id')
  expect(await ran).toBe(7)
})

test('keeps what an edit does not touch, and a change that came first', async ({
  node,
  another,
}) => {
  const digest = job(node, 'digest')
  digest.consume(() => {})
  const digests = schedules(node, 'digests', { to: digest })
  await node.start()
  const entry = { everyMs: 60_000, input: new Uint8Array([1]), backoff: { baseMs: 5, capMs: 9 } }
  await digests.set('k', { ...entry, group: 'g' })
  await using other = another()
  const request = { form: 'edit', kind: 'schedule', name: 'digests', id: 'k' }
  const { revision } = (await formsOf(other).form(request)).values
  const submit = (fields) => formsOf(other).submit({ ...request, fields: { revision, ...fields } })
  await sleep(node.runtime.timers, 90_000) // that it was due is no change
  const { group: _, ...before } = await digests.find('k')
  expect((await submit({ priority: 3, group: null })).isApplied).toBe(true)
  expect(await digests.find('k')).toEqual({ ...before, priority: 3 })

  expect((await submit({ priority: 4 })).refusal.message).toMatch(/was changed/)
  await digests.delete('k')
  expect((await submit({ priority: 4 })).refusal.message).toMatch(/was deleted/)
})
