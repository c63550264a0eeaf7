/** This build and the previous release continue a search index of 0.2 on SQLite, whose trigger they replace. */

import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { root } from '../../docs/samples.ts'
import { importOfEntries } from '../entry-point.mjs'
import { builtRelease, environmentOf, previousRelease, releases } from '../stores.mjs'

/** Each step opens the index, or uses the handle that its release has open. It prints what the last step's release finds. */
const program = `
${importOfEntries}
const [file, builds, steps] = JSON.parse(process.argv[1])
const open = new Map()
let last
for (const [release, action, from, to] of steps) {
  if (!open.has(release)) {
    const load = (path) => importEntry(builds[release], path)
    const [{ holdfast }, { searchIndex }, { sqlite }] = await Promise.all(['', 'data', 'drivers/sqlite'].map(load))
    const node = holdfast({ namespace: 'shop', search: sqlite(file) })
    open.set(release, { node, index: searchIndex(node, 'products', { fields: { name: 'text' } }) })
  }
  last = open.get(release).index
  const ids = Array.from({ length: to - from }, (_, at) => from + at)
  const name = (id) => action + ' soap'.repeat(1 + (id % 3)) + (id % 2 ? ' kelp' : '')
  await Promise.all(ids.map((id) => action === 'delete' ? last.delete('p' + id) : last.set('p' + id, { name: name(id) })))
}
const found = await Promise.all(['', 'soap', 'kelp', 'changed kelp'].map((text) => last.find(text, { limit: 200 })))
console.log(JSON.stringify(found.map(({ hits }) => hits.map(({ id, score }) => [id, score.toFixed(9)]))))
for (const { node } of open.values()) await node.stop()`

it('an index that later releases continue ranks as one that 0.2 wrote alone', {
  timeout: 900_000,
}, () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-search-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const builds = {
    old: builtRelease(releases['0.2']),
    previous: builtRelease(previousRelease),
    new: root,
  }
  function run(file: string, steps: readonly unknown[][]): unknown[][] {
    const given = JSON.stringify([join(folder, file), builds, steps])
    const used = [...new Set(steps.map(([release]) => builds[release]))]
    // Releases in one process must share one SQLite library.
    const env = used.length === 1 ? environmentOf(used[0]) : process.env
    const args = ['--input-type=module', '-e', program, given]
    return JSON.parse(execFileSync(process.execPath, args, { env, encoding: 'utf8' }))
  }
  const together = [
    ['new', 'changed', 20, 80],
    ['previous', 'added', 70, 100],
    ['previous', 'delete', 30, 50],
    ['new', 'delete', 0, 10],
  ]
  const afterRestart = [
    ['previous', 'changed', 90, 120],
    ['new', 'added', 110, 140],
  ]
  const alone = (steps: unknown[][]) =>
    run(
      'alone.db',
      steps.map(([, ...step]) => ['old', ...step]),
    )
  for (const file of ['alone.db', 'both.db']) run(file, [['old', 'added', 0, 40]])
  expect(run('both.db', together)).toEqual(alone(together))
  const expected = alone(afterRestart)
  expect(expected[0]).toHaveLength(110)
  expect(run('both.db', afterRestart)).toEqual(expected)
  expect(run('both.db', [['previous', 'added', 0, 0]])).toEqual(expected)
})
