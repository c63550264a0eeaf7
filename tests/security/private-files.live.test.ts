/** What Holdfast creates is for its owner only, under the usual umask. */
import { spawnSync } from 'node:child_process'
import {
  chmodSync,
  chownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { nodeDisk } from '../../src/core/runtime/nodejs/disk.ts'

function scratch() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-modes-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  return folder
}

const modeOf = (...path) => (statSync(join(...path)).mode & 0o7777).toString(8)

/** Runs a program that uses the default store and the disk. @returns the modes of its files while they are open, by path. */
function modesOfProgram(cwd: string): Record<string, string> {
  const program = `
    import { readdirSync, statSync } from 'node:fs'
    import { holdfast } from '${resolve('dist/index.js')}'
    import { job } from '${resolve('dist/api/jobs.js')}'
    process.umask(0o022)
    const node = holdfast({ namespace: 'shop' })
    await job(node, 'mail').begin({})
    const { disk } = node.runtime
    const lock = await disk.lock('cluster/a')
    await disk.makeDirectory('cluster/a/log')
    await (await disk.open('cluster/a/log/1', 'create')).close()
    const modes = readdirSync('.', { recursive: true }).map((path) => [path, (statSync(path).mode & 0o7777).toString(8)])
    console.log(JSON.stringify(Object.fromEntries(modes)))
    await Promise.all([lock.release(), node.stop()])`
  const options = { cwd, encoding: 'utf8' } as const
  const child = spawnSync(process.execPath, ['--input-type=module', '-e', program], options)
  expect(child.status, child.stderr).toBe(0)
  return JSON.parse(child.stdout)
}

it('creates the default store, its log, and the folders and files of the disk as private', () => {
  const modes = modesOfProgram(scratch())
  expect(Object.keys(modes)).toEqual(
    expect.arrayContaining(['.holdfast/shop.db-wal', '.holdfast/shop.db-shm', 'cluster/a/lock']),
  )
  expect(new Set(Object.values(modes))).toEqual(new Set(['700', '600']))
})

it("keeps the modes of a store that a group shares, and gives its log the store's mode", () => {
  const cwd = scratch()
  mkdirSync(join(cwd, '.holdfast'))
  writeFileSync(join(cwd, '.holdfast/shop.db'), '')
  chmodSync(join(cwd, '.holdfast'), 0o2770)
  chmodSync(join(cwd, '.holdfast/shop.db'), 0o660)
  expect(modesOfProgram(cwd)).toMatchObject({
    '.holdfast': '2770',
    '.holdfast/shop.db': '660',
    '.holdfast/shop.db-wal': '660',
  })
})

it.each([
  ['.holdfast', '755', '700'],
  ['.holdfast', '775', '770'],
  ['.holdfast', '750', '750'],
  ['data', '755', '755'],
])('an existing %s with the mode %s gets %s', async (name, before, after) => {
  const folder = join(scratch(), name)
  mkdirSync(folder)
  chmodSync(folder, before)
  await nodeDisk().makeDirectory(join(folder, 'shuffle'))
  expect(modeOf(folder)).toBe(after)
})

it.runIf(process.geteuid?.() === 0)(
  "a lock that root takes stays with the folder's owner",
  async () => {
    const folder = scratch()
    chownSync(folder, 4_242, 4_242)
    await (await nodeDisk().lock(folder)).release()
    expect(statSync(join(folder, 'lock')).uid).toBe(4_242)
  },
)

it('no source file creates a file or folder without the private modes', () => {
  const creates = /\b(?:mkdir|writeFile|appendFile|createWriteStream|copyFile)(?:Sync)?\b/
  const unguarded = readdirSync('src', { recursive: true, encoding: 'utf8' })
    // The servers of tests may run as another account.
    .filter((path) => path.endsWith('.ts') && !path.startsWith('testing/engines/'))
    .filter((path) => {
      const source = readFileSync(join('src', path), 'utf8')
      const imports = source.match(/import \{[^}]*\} from 'node:fs(?:\/promises)?'/g) ?? []
      return creates.test(imports.join()) && !/\b(?:fileMode|folderMode)\b/.test(source)
    })
  expect(unguarded).toEqual([])
})
