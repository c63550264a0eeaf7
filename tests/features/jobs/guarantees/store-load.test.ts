/** Bounds on the calls that reach the store. */
import { job, schedules } from 'holdfast/jobs'
import { expect } from 'vitest'
import { onExchange, range } from './helpers.ts'
import { between } from './matchers.ts'
import { test } from './virtual-time.ts'

function countCalls(port, method: string): () => number {
  const original = port[method]
  let count = 0
  port[method] = (...parameters) => {
    count += 1
    return original.apply(port, parameters)
  }
  return () => count
}

test('expired jobs are kept only while somebody waits', async ({ node, pass }) => {
  const mail = job(node, 'j', { retainMs: 0 })
  mail.consume(() => {})
  await mail.run(0, { delayMs: 1_000 })
  const renewals = countCalls((await node.port('jobs')).admin, 'keepExpired')
  await pass(120_000)
  expect(renewals()).toBe(0)
})

test('log lines that are not awaited share their writes', async ({ node }) => {
  let writes = 0
  await onExchange(node, ([{ exchange }], _, send) => {
    writes += exchange.writes.length
    return send()
  })
  const mail = job(node, 'j')
  mail.consume((_, { log }) => void range(50).map(String).map(log))
  await mail.run(0, { id: 'a' })
  expect((await mail.find('a')).logs).toHaveLength(50)
  expect(writes).toBeLessThanOrEqual(2)
})

test('a set of schedules polls with backoff after a due time, and then twice a minute', async ({
  node,
  pass,
}) => {
  await schedules(node, 's', { to: job(node, 'j') }).set('k', { everyMs: 600_000 })
  await pass(600_100)
  const polls = countCalls(await node.port('records'), 'take')
  await pass(60_000)
  const rechecks = polls()
  expect(rechecks).toEqual(between(3, 12))
  await pass(300_000)
  expect(polls() - rechecks).toBe(10)
})

for (const [title, options] of [
  ['no limit', {}],
  ['permits', { permits: 4 }],
  ['permits of groups', { groups: { permits: 4 } }],
]) {
  test(`a backlog with ${title} costs at most one exchange for each job`, async ({
    node,
    pass,
  }) => {
    const mail = job(node, 'j', options)
    await mail.beginAll(range(40).map((input) => ({ input })))
    const exchanges = countCalls((await node.port('jobs')).batch, 'exchange')
    mail.consume(() => pass(10), { concurrency: 8 })
    await pass(1_000)
    expect((await mail.stats()).completed).toBe(40)
    expect(exchanges()).toBeLessThanOrEqual(40)
  })
}
