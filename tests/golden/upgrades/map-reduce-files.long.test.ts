/** Jobs over small files that another build has begun. Release 0.5 did not pack the files into tasks. */

import { execFile } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { temporaryFolder } from '../../features/batch/map-reduce/fixture.ts'
import { importOfEntries } from '../entry-point.mjs'
import { builtRelease, previousRelease, project, releases } from '../stores.mjs'

const program = `
  ${importOfEntries}
  const [root, role] = process.argv.slice(1)
  const { holdfast } = await importEntry(root, '')
  const { jsonLines, mapReduce } = await importEntry(root, 'compute')
  const node = holdfast({ namespace: 'releases', observe: [] })
  let calls = 0
  function map({ at }) {
    if (++calls === 100 && role === 'crashes') process.kill(process.pid, 'SIGKILL')
    return [['all', at]]
  }
  const job = mapReduce(node, 'order', { map, reduce: (_key, values) => [...values], ttlMs: 4_000 })
  await node.start()
  for await (const [, order] of await job.run(jsonLines('input'), { id: 'a' })) console.log(JSON.stringify({ order, calls }))
  await node.stop()`

const builds = {
  '0.5': () => builtRelease(releases['0.5']),
  'the previous release': () => builtRelease(previousRelease),
  'this build': () => project,
}

function prepare(count: number) {
  const cwd = temporaryFolder()
  const order = [...Array(count).keys()]
  mkdirSync(`${cwd}/input`)
  for (const at of order)
    writeFileSync(`${cwd}/input/${`${at}`.padStart(200, '0')}`, JSON.stringify({ at }))
  function start(release: keyof typeof builds, role: string) {
    const root = builds[release]()
    const words = ['--input-type=module', '-e', program, root, role]
    const running = promisify(execFile)(process.execPath, words, { cwd })
    onTestFinished(() => void running.child.kill('SIGKILL'))
    return running
  }
  return { order, start }
}

const patiently = { timeout: 600_000 }

it.each([
  ['0.5', 'this build'],
  ['the previous release', 'this build'],
  ['this build', 'the previous release'],
] as const)('MR-5: begun by %s, ended by %s', patiently, async (one, other) => {
  const { order, start } = prepare(150)
  await expect(start(one, 'crashes')).rejects.toMatchObject({ signal: 'SIGKILL' })
  const end = JSON.parse((await start(other, 'runs')).stdout)
  expect(end.order).toEqual(order)
  if (one === '0.5') expect(end.calls).toBeLessThan(150)
})
