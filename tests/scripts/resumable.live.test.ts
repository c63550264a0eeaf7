/** The mechanism of `npm run test:long`, with small steps in a temporary repository. */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { openRecord } from '../../scripts/long-tests/resumable/record.mjs'
import { reporterFlags, resume } from '../../scripts/long-tests/resumable/resume.mjs'
import { summarize } from '../../scripts/long-tests/resumable/summary.mjs'
import { npx } from '../../scripts/steps.mjs'

let checkout: string
const write = (name: string, text: string) => writeFileSync(join(checkout, name), text)
const started = () => readFileSync(join(checkout, 'out/started'), 'utf8').trim().split('\n')
const git = (line: string) => execFileSync('git', line.split(' '), { cwd: checkout, stdio: 'pipe' })

function commit(): void {
  git('add .')
  git('-c user.name=test -c user.email=test@example.com commit --no-gpg-sign -m test')
}

const shell = (name: string, script = 'true') => [
  name,
  ['sh', '-c', `cd "${checkout}"; echo ${name} >> out/started; ${script}`],
]

async function invoke(steps, { rerunFailed = false, concurrency = 1 } = {}) {
  const record = openRecord(checkout)
  const parts = [{ name: 'part', steps, concurrency }]
  const progress: string[] = []
  await resume(record, parts, { rerunFailed, print: (line) => progress.push(line) })
  return { ...summarize(record, parts), progress }
}

beforeEach(() => {
  checkout = mkdtempSync(join(tmpdir(), 'holdfast-resumable-'))
  git('init')
  write('.gitignore', 'out\nnode_modules\n')
  write('source', 'one')
  commit()
})

afterEach(() => rmSync(checkout, { recursive: true }))

it('resumes at the step that a kill interrupted, with the same seed', async () => {
  const steps = [shell('a'), shell('b', 'kill -9 $PPID'), shell('c')]
  const program = `
    import { openRecord } from './scripts/long-tests/resumable/record.mjs'
    import { resume } from './scripts/long-tests/resumable/resume.mjs'
    await resume(openRecord(${JSON.stringify(checkout)}, '7'), ${JSON.stringify([{ name: 'part', steps }])})`
  expect(spawnSync(process.execPath, ['--input-type=module', '-e', program]).signal).toBe('SIGKILL')
  const { text, progress } = await invoke([shell('a'), shell('b'), shell('c')])
  expect(started()).toEqual(['a', 'b', 'b', 'c'])
  expect(progress[0]).toBe('[1/3] running part: b')
  expect(text).toMatch(/PASSED at \w+ with seed 7; 3 of 3 steps, \d+ s: 3 passed, 0 failed/)
  expect(() => openRecord(checkout, '8')).toThrow('has the seed 7')
})

it('keeps a failure until it is rerun, and reports it afterwards too', async () => {
  const steps = [shell('a', 'test -e out/repaired'), shell('b'), shell('c')]
  expect((await invoke(steps, { concurrency: 2 })).hasPassed).toBe(false)
  write('out/repaired', '')
  expect((await invoke(steps)).text).toMatch(/FAILED at .* 2 passed, 1 failed/)
  expect((await invoke(steps, { rerunFailed: true })).hasPassed).toBe(true)
  const { text } = await invoke(steps)
  expect(text).toContain('part: a failed in attempt 1')
  expect(text).toContain('PASSED (steps that needed a rerun: 1)')
  expect(started().sort()).toEqual(['a', 'a', 'b', 'c'])
})

it.each(['source', 'untracked'])(
  'shares no results across changes to the file %s',
  async (name) => {
    await invoke([shell('a')])
    for (const content of ['two', 'three', 'three']) {
      write(name, content)
      expect((await invoke([shell('a')])).text).toContain('-dirty-')
    }
    commit()
    expect((await invoke([shell('a')])).text).not.toContain('-dirty-')
    expect(started()).toHaveLength(4)
  },
)

it('stops without a result when the tree changes during a step', async () => {
  const { text, hasPassed } = await invoke([
    shell('a'),
    shell('b', 'echo two > source'),
    shell('c'),
  ])
  expect(text).toMatch(/INCOMPLETE .* 1 of 3 steps/)
  expect(hasPassed).toBe(false)
  expect(started()).toEqual(['a', 'b'])
})

it('lists skips with their reasons, and fails a file that cannot be loaded', async () => {
  write(
    'skips.test.js',
    `describe.skip('leases (redis is missing)', () => { it('a', () => {}); it('b', () => {}) })
    describe('disk', () => { it('full', ({ skip }) => skip('needs root')) })`,
  )
  write('broken.test.js', 'throw new Error("broken")')
  const vitest = (file) => [
    file,
    npx('vitest', 'run', '--globals', '--root', checkout, ...reporterFlags, file),
  ]
  const { text } = await invoke([vitest('skips')])
  expect(text).toContain('skips.test.js > leases (redis is missing)\n')
  expect(text).toContain('skips.test.js > disk > full (needs root)\n')
  expect(text).toMatch(/SKIPPED .* 0 passed, 0 failed, 3 skipped/)
  expect((await invoke([vitest('broken')])).text).toMatch(/Error: broken.*0 passed, 1 failed/s)
})

it('runs a background part beside the others, at the lowest priority', async () => {
  const record = openRecord(checkout)
  const awaiting = (name: string) =>
    `for try in $(seq 600); do grep -qx ${name} out/started && break; sleep 0.1; done; grep -qx ${name} out/started`
  const parts = [
    {
      name: 'back',
      isBackground: true,
      steps: [shell('a', `${awaiting('b')} && [ $(nice) = 19 ]`)],
    },
    { name: 'front', steps: [shell('b', awaiting('a'))] },
  ]
  await resume(record, parts, { print() {} })
  expect(summarize(record, parts).hasPassed).toBe(true)
})
