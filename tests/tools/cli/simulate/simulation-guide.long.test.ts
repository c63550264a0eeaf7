/** docs/guides/testing/simulation.md does what it says: its programs fail as told, and hold in the end. */
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { fileURLToPath } from 'node:url'
import { afterAll, expect, it } from 'vitest'

const root = fileURLToPath(new URL('../../../..', import.meta.url))
const page = readFileSync(join(root, 'docs/guides/testing/simulation.md'), 'utf8')
const blocks = [...page.matchAll(/```js\n([\s\S]*?)```/g)].map(([, code]) => code)
const [program = '', table = '', insert = '', listen = '', kept = '', checked = '', mended = ''] =
  blocks

const folder = mkdtempSync(join(tmpdir(), 'course-'))
afterAll(() => rmSync(folder, { recursive: true }))
mkdirSync(join(folder, 'node_modules'))
symlinkSync(root, join(folder, 'node_modules', 'holdfast'))

function replaced(text: string, from: string | RegExp, to: string): string {
  const after = text.replace(from, to)
  expect(after).not.toBe(text)
  return after
}

function simulate(code: string, ...args: readonly string[]): [number | null, string] {
  writeFileSync(join(folder, 'clicks.mjs'), code)
  const command = [join(root, 'dist/tools/cli/main.js'), 'simulate', 'clicks.mjs', ...args]
  const { status, stdout } = spawnSync(process.execPath, command, { cwd: folder, encoding: 'utf8' })
  return [status, stdout]
}

it('from a program to two bugs, and to none', () => {
  const [first, twice] = simulate(program)
  expect(twice).toMatch(/20 clicks, 2[1-9] counted/)
  expect(first).toBe(1)

  const unique = replaced(
    replaced(program, /^const table.*\n/m, table),
    /^ {4}await file\.run.*\n/m,
    insert,
  )
  const [second, missing] = simulate(unique, '--seeds', '1000')
  expect(missing).toMatch(/20 clicks, 19 counted/)
  expect(second).toBe(1)

  const careful = replaced(
    replaced(unique, /^ {2}const socket = .*browser:1[\s\S]*?^ {2}}\)\n/m, listen),
    /^( {2}for \(let id.*)\n/m,
    '$1\n    asked = id\n',
  )
  const [third, fine] = simulate(careful, '--seeds', '400')
  expect(fine.trimEnd().split('\n').at(-1)).toBe('ok')
  expect(third).toBe(0)

  // Kept as a test, it is green; with the first program it is red, and says how to see it again.
  writeFileSync(join(folder, 'clicks.test.mjs'), kept)
  expect(nodeTest()).toMatch(/pass 1\b/)
  writeFileSync(join(folder, 'clicks.mjs'), program)
  const red = nodeTest()
  expect(red).toMatch(/fail 1\b/)
  expect(red).toMatch(/HOLDFAST_SEED=\d+ and the same command/)
})

function nodeTest(): string {
  const { stdout } = spawnSync(process.execPath, ['--test', 'clicks.test.mjs'], {
    cwd: folder,
    encoding: 'utf8',
    env: { PATH: process.env.PATH },
  })
  return stdout
}

it('a checker finds the copy that was trusted for too long', () => {
  const [first, careless] = simulate(checked, '--seeds', '300')
  expect(careless).toContain('linearizable(register): no order of')
  expect(careless).toMatch(/"kind":"(pause|kill|machine-crash|partition)"/)
  expect(first).toBe(1)
  const careful = replaced(checked, /^ {8}return value .*\n/m, mended)
  const [second, fine] = simulate(careful, '--seeds', '60')
  expect(fine.trimEnd().split('\n').at(-1)).toBe('ok')
  expect(second).toBe(0)
})
