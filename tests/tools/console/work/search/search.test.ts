import { expect, it } from 'vitest'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { textMatcher } from '../../../../../src/core/runtime/text/text-match.ts'
import { job } from '../../../../../src/features/jobs/job/job.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { handleWorkRequest } from '../../../../../src/tools/console/server/work/work-routes.ts'
import { createJobSource } from '../../../../../src/tools/console/work/jobs/source.ts'
import { errorPattern } from '../../../../../src/tools/console/work/search/error-pattern.ts'
import { toSearchText } from '../../../../../src/tools/console/work/search/input-text.ts'
import { createStoredWork } from '../../../../../src/tools/console/work/stored-work.ts'

const workOf = (node) => createStoredWork(node, { job: async (one) => createJobSource(one, 'job') })
const test = (name, body) => it(name, withNode(body, { observe: [] }))
const ofExport = { kind: 'job', name: 'export' }

async function pagesOf(work, query) {
  const pages = []
  do {
    const after = pages.at(-1)?.next
    pages.push(await work.list('job', 'export', { status: 'all', limit: 7, ...query, after }))
  } while (pages.at(-1).next !== undefined)
  return pages
}
const idsOf = async (work, query) =>
  (await pagesOf(work, query)).flatMap(({ entries }) => entries.map(({ id }) => id))

async function started(node) {
  const exporting = job(node, 'export')
  exporting.consume(({ error }) => error && Promise.reject(new Error(error)), { attemptsMax: 1 })
  await node.start()
  return exporting
}

it.each([
  ['tenant-1', 'group TENANT-1', true],
  ['tenant-1', 'tenant-10', false],
  ['tenant-1*', 'tenant-10', true],
  ['c7', 'c70', false],
  ['17', 'invoice-117', false],
  ['*17', 'invoice-117', true],
  ['7f3a9', '7f3a91', true],
  ['a.c', 'abc', false],
  ['"to":"ann"', '{"to": "ann"}', true],
])('whether %s finds %s is %s', (wanted, text, isFound) => {
  expect(textMatcher(wanted)(text)).toBe(isFound)
})

it('gives errors one pattern if only their ids and numbers differ', () => {
  const kinds = [
    ['no order 7 after 1.5 s', 'no order 7f3a9c2e-41d8-4b6f-a0c5-9e2d7b1f8a34 after 20 s'],
    ['connect 10.0.0.1:5432', 'connect 10.0.12.7:6432'],
    ['ann@a.example has no cus_NffrFeUfNV', 'bo@b.example has no cus_9s6XKzkNRiz8i3'],
    ['no account acme', 'no account c7'],
    ['rows 1, 2, 3 at 2027-01-15T08:00:00.000Z', 'rows 503 at 2027-02-01T09:10:00.120Z'],
    ['the bank answered 503'],
    ['the bank answered 404'],
    ["reading 'name'"],
    ["reading 'email'"],
    ['Error: 552 refused for u1', 'Error: 552 refused for u2'],
    ['Error: 554 refused for u1'],
    ['Message failed: 550 5.1.1 no'],
    ['Message failed: 553 5.1.1 no'],
    ['Error: 452.5 s passed', 'Error: 512.25 s passed'],
    ['S3Error: denied'],
    ['Ec2Error: denied'],
  ]
  const patternOf = (error) => errorPattern({ id: 'a', tags: { customer: 'acme' }, error })
  const patterns = kinds.map((errors) => [...new Set(errors.map(patternOf))])
  expect(patterns.filter(({ length }) => length > 1)).toEqual([])
  expect(new Set(patterns.flat()).size).toBe(kinds.length)
})

it('writes an input without its credentials, and bounds one that would explode', () => {
  const input = {
    password: { old: 'hunter2' },
    url: new URL('https://ann:hunter2@db.example/'),
    headers: [['Authorization', 'hunter2'], new Map([['apiKey', 'hunter2']])],
    stripe: { secretKey: 'hunter2' },
    path: 'C:\\"a"',
  }
  expect(toSearchText(input, 500).text).not.toContain('hunter2')
  expect(toSearchText(input, 500).text).toContain('C:\\"a"')
  let shared = []
  for (let depth = 0; depth < 60; depth += 1) shared = [shared, shared]
  expect(toSearchText(shared, 1_000).isTruncated).toBe(true)
})

test('pages through all statuses newest first, and filters exactly', async ({ node }) => {
  const exporting = await started(node)
  const ids = Array.from({ length: 40 }, (_, at) => `j${at + 10}`)
  for (const [at, id] of ids.entries()) {
    const tenant = `tenant-${at % 20}`
    const input = { tenant, token: 'hunter2', error: at % 3 === 0 ? 'broken' : undefined }
    const options = { id, group: tenant, tags: { tenant } }
    if (at % 4 === 1) await exporting.begin(input, { ...options, delayMs: 1e9, attemptsMax: 3 })
    else await exporting.run(input, options)
    await sleep(node.runtime.timers, at % 2)
  }
  const work = workOf(node)
  expect(await idsOf(work, {})).toEqual(ids.toReversed())
  const tenant = 'tenant-1'
  for (const filter of [
    { group: tenant },
    { tags: { tenant } },
    { input: tenant },
    { text: tenant },
  ])
    expect(await idsOf(work, { ...filter, limit: 1 })).toEqual(['j31', 'j11'])
  expect(await pagesOf(work, { input: 'hunter2' })).toMatchObject([
    { entries: [], progress: { read: 40, unsearched: 0 } },
  ])
})

test('counts the attempts of a job with its own limit', async ({ node }) => {
  await (await started(node)).run({ error: 'broken' }, { id: 'a', attemptsMax: 2 })
  const { attempts, attemptList } = await workOf(node).show('job', 'export', 'a')
  expect([attempts, attemptList.map(({ attempt }) => attempt)]).toEqual([2, [1, 2]])
})

test('reads a bounded number of bytes in each request', async ({ node }) => {
  const exporting = job(node, 'export')
  for (let at = 0; at < 40; at += 1) await exporting.begin(`${'x'.repeat(1e6)} n${at}`)
  const pages = await pagesOf(workOf(node), { input: 'n3', hasPreviews: true })
  const reads = pages.map(({ progress }) => progress.read)
  expect([Math.max(...reads) <= 16, reads.reduce((sum, read) => sum + read)]).toEqual([true, 40])
  expect(pages.flatMap(({ entries }) => entries)).toHaveLength(1)
  expect(JSON.stringify(pages).length).toBeLessThan(2_000)
})

test('groups failures, and discards no more of a group than was counted', async ({ node }) => {
  const exporting = await started(node)
  const fail = async (id, error) => {
    await sleep(node.runtime.timers, 5)
    await exporting.run({ error }, { id })
  }
  for (const id of ['1', '2', '3']) await fail(id, `no row ${id}`)
  await fail('4', 'disk full')
  const work = workOf(node)
  const [{ tally }] = await pagesOf(work, { status: 'failed', tally: 'errors' })
  expect(tally.groups).toMatchObject([
    { pattern: 'Error: no row *', count: 3 },
    { pattern: 'Error: disk full', count: 1 },
  ])
  await fail('5', 'no row 5')
  const [{ pattern, lastMs }] = tally.groups
  const filter = { status: 'failed', error: pattern, toMs: lastMs }
  const discard = { ...ofExport, action: 'discard', filter }
  expect(await work.act({ ...discard, countMax: 1 })).toEqual({ applied: 1, skipped: 0 })
  expect(await work.act(discard)).toEqual({ applied: 2, skipped: 0 })
  expect(await idsOf(work, {})).toEqual(['5', '4'])
  await expect(work.act({ ...discard, filter: { status: 'all' } })).rejects.toThrow('one status')
})

test('gives a viewer no preview, no search in inputs, and no searched text', async ({ node }) => {
  await job(node, 'export').begin({ to: 'ann' })
  const work = workOf(node)
  const get = async (access, route, more = '') => {
    const query = new URLSearchParams(`kind=job&name=export&status=all&${more}`)
    return JSON.stringify(
      await handleWorkRequest(work, { what: `GET work/${route}`, query }, { access }),
    )
  }
  expect(await get('act', 'list', 'input=ann')).toContain('ann')
  expect(await get('view', 'list', 'hasPreviews=true')).not.toContain('ann')
  expect(await get('view', 'list', 'text=ann')).toContain('"entries":[]')
  for (const more of ['input=ann', 'input=ann&tally=count'])
    expect(await get('view', 'list', more)).toContain('"status":403')
  await work.act({ ...ofExport, action: 'cancel', filter: { status: 'waiting', input: 'ann' } })
  expect(await get('act', 'actions')).toContain('"input":"ann"')
  expect(await get('view', 'actions')).toContain('"input":"***"')
})
