/** Jobs over small files, which this release packs into tasks and 0.5 does not, while both releases run. */
import { execFile } from 'node:child_process'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { builtRelease, project, releases } from '../../golden/stores.mjs'
import { temporaryFolder } from './fixture.ts'

const program = `
  import { writeFileSync } from 'node:fs'
  const [root, role] = process.argv.slice(1)
  const { holdfast } = await import(root + '/dist/index.js')
  const { jsonLines, mapReduce } = await import(root + '/dist/compute/index.js')
  const node = holdfast({ namespace: 'releases', observe: [] })
  let calls = 0
  function map({ at }) {
    if (++calls === 100 && role === 'crashes') process.kill(process.pid, 'SIGKILL')
    return [['all', at]]
  }
  const job = mapReduce(node, 'order', { map, reduce: (_key, values) => [...values], ttlMs: 4_000 })
  if (role === 'only begins') await job.begin(jsonLines('input'), { id: 'a' })
  else await node.start()
  if (role === 'stands by') writeFileSync('started', '')
  else if (role !== 'only begins')
    for await (const [, order] of await job.run(jsonLines('input'), { id: 'a' })) console.log(JSON.stringify({ order, calls }))
  if (role === 'stands by') setInterval(() => {}, 1_000)
  else await node.stop()`

function prepare(count: number) {
  const cwd = temporaryFolder()
  const order = [...Array(count).keys()]
  mkdirSync(`${cwd}/input`)
  for (const at of order)
    writeFileSync(`${cwd}/input/${`${at}`.padStart(200, '0')}`, JSON.stringify({ at }))
  function start(release: 'old' | 'new', role: string) {
    const root = release === 'old' ? builtRelease(releases['0.5']) : project
    const words = ['--input-type=module', '-e', program, root, role]
    const running = promisify(execFile)(process.execPath, words, { cwd })
    onTestFinished(() => void running.child.kill('SIGKILL'))
    return running
  }
  return { cwd, order, start }
}

const patiently = { timeout: 600_000 }

it.each([
  ['old', 'new'],
  ['new', 'old'],
] as const)('MR-5: begun by the %s release, ended by the %s one', patiently, async (one, other) => {
  const { order, start } = prepare(150)
  await expect(start(one, 'crashes')).rejects.toMatchObject({ signal: 'SIGKILL' })
  const end = JSON.parse((await start(other, 'runs')).stdout)
  expect(end.order).toEqual(order)
  if (one === 'old') expect(end.calls).toBeLessThan(150)
})

it.each([
  [150, 'takes no packed task'],
  [2_000, 'does not coordinate a job whose files it cannot list'],
])('MR-5: of %i files, a process of 0.5 %s', patiently, async (count) => {
  const { cwd, order, start } = prepare(count)
  if (count > 150) await start('new', 'only begins')
  start('old', 'stands by').catch(() => {}) // It is killed after the test.
  await expect.poll(() => existsSync(`${cwd}/started`), patiently).toBe(true)
  const end = JSON.parse((await start('new', 'runs')).stdout)
  expect(end.order).toEqual(order)
  expect(end.calls).toBeGreaterThanOrEqual(count)
})
