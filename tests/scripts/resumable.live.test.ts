/** The mechanism of `test:long` and `test:search`, with small steps in a temporary repository. */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { notInCi } from '../../scripts/long-tests/plan/suite-titles.mjs'
import { readTree } from '../../scripts/long-tests/plan/tree.mjs'
import { openRecord } from '../../scripts/long-tests/resumable/record.mjs'
import { reporterFlags, resume } from '../../scripts/long-tests/resumable/resume.mjs'
import { search } from '../../scripts/long-tests/resumable/search.mjs'
import { summarize } from '../../scripts/long-tests/resumable/summary.mjs'
import { npx } from '../../scripts/steps.mjs'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'

let checkout: string
const write = (name: string, text: string) => writeFileSync(join(checkout, name), text)
const started = () => readFileSync(join(checkout, 'out/started'), 'utf8').trim().split('\n')
const git = (line: string) => execFileSync('git', line.split(' '), { cwd: checkout, stdio: 'pipe' })

function commit(): void {
  git('add .')
  git('-c user.name=test -c user.email=test@example.com commit --no-gpg-sign -m test')
}

const isInput = (path) => path !== 'notes'
const shell = (name: string, script = 'true') => ({
  name,
  command: ['sh', '-c', `cd "${checkout}"; echo ${name} >> out/started; ${script}`],
  isInput,
})
const vitest = (name: string, ...flags: string[]) => ({
  name,
  command: npx('vitest', 'run', '--globals', '--root', checkout, ...reporterFlags, ...flags, name),
  isInput,
})

async function invoke(steps, { rerunFailed = false, concurrency = 1, engines = [] } = {}) {
  const record = openRecord(checkout, 'gate')
  const parts = [{ name: 'part', steps, concurrency }]
  const progress: string[] = []
  await resume(record, parts, { rerunFailed, print: (line) => progress.push(line) })
  return { ...summarize(record, parts, engines), progress, record }
}

beforeEach(() => {
  checkout = mkdtempSync(join(tmpdir(), 'holdfast-resumable-'))
  git('init')
  write('.gitignore', 'out\nnode_modules\n')
  write('source', 'one')
  commit()
})

afterEach(() => rmSync(checkout, { recursive: true }))

it('resumes at the step that a kill interrupted', async () => {
  const steps = [shell('a'), shell('b', '[ -z "$GATE_PID" ] || kill -9 $GATE_PID'), shell('c')]
  const program = `
    import { openRecord } from './scripts/long-tests/resumable/record.mjs'
    import { resume } from './scripts/long-tests/resumable/resume.mjs'
    process.env.GATE_PID = process.pid
    const steps = ${JSON.stringify(steps)}.map((step) => ({ ...step, isInput: () => true }))
    await resume(openRecord(${JSON.stringify(checkout)}, 'gate'), [{ name: 'part', steps }])`
  expect(spawnSync(process.execPath, ['--input-type=module', '-e', program]).signal).toBe('SIGKILL')
  const { text, progress } = await invoke(steps)
  expect(started()).toEqual(['a', 'b', 'b', 'c'])
  expect(progress[0]).toBe('[1/3] running part: b')
  expect(text).toMatch(/PASSED; 3 of 3 steps, .* 3 passed, 0 failed/)
})

it('keeps a failure until it is rerun, and reports it afterwards too', async () => {
  const steps = [shell('a', 'test -e out/repaired'), shell('b'), shell('c')]
  expect((await invoke(steps, { concurrency: 2 })).hasPassed).toBe(false)
  write('out/repaired', '')
  expect((await invoke(steps)).text).toMatch(/FAILED; .* 2 passed, 1 failed/)
  expect((await invoke(steps, { rerunFailed: true })).hasPassed).toBe(true)
  const { text } = await invoke(steps)
  expect(text).toContain('part: a failed in attempt 1')
  expect(text).toContain('PASSED (steps that needed a rerun: 1)')
  expect(started().sort()).toEqual(['a', 'a', 'b', 'c'])
})

it('continues from the results of another machine, for the same inputs only', async () => {
  const steps = [shell('a'), shell('b', 'test -e out/repaired'), shell('c')]
  await invoke(steps)
  write('out/repaired', '')
  const { attempts, folder } = (await invoke(steps, { rerunFailed: true })).record
  rmSync(folder, { recursive: true })
  const record = openRecord(checkout, 'gate')
  record.merge(attempts.toReversed())
  record.merge(attempts)
  expect(record.attempts).toEqual(attempts)
  const { text } = await invoke(steps.with(2, { ...steps[2], environment: { SEED: '2' } }))
  expect(text).toContain('PASSED (steps that needed a rerun: 1)')
  expect(started()).toEqual(['a', 'b', 'c', 'b', 'c'])
})

it.each(['source', 'untracked'])('reruns only the steps that read the file %s', async (name) => {
  const steps = [shell('a'), { ...shell('b'), isInput: (path) => path !== name }]
  await invoke(steps)
  for (const content of ['two', 'three', 'three']) {
    write(name, content)
    await invoke(steps)
  }
  commit()
  expect((await invoke(steps)).hasPassed).toBe(true)
  expect(started()).toEqual(['a', 'b', 'a', 'a'])
})

it('keeps a result across a release, but not across a new dependency, seed or deletion', async () => {
  async function runsWith(version: string, pg: string, seed: string): Promise<boolean> {
    const own = { name: 'holdfast', version }
    write('package.json', JSON.stringify(own))
    write(
      'package-lock.json',
      JSON.stringify({ ...own, packages: { '': own, pg: { version: pg } } }),
    )
    write('notes', version)
    return (await invoke([{ ...shell('a'), environment: { SEED: seed } }])).progress.length > 0
  }
  expect(await runsWith('0.5.0', '8', '1')).toBe(true)
  expect(await runsWith('0.6.0', '8', '1')).toBe(false)
  expect(await runsWith('0.6.0', '9', '1')).toBe(true)
  expect(await runsWith('0.6.0', '9', '2')).toBe(true)
  rmSync(join(checkout, 'source'))
  expect(await runsWith('0.6.0', '9', '2')).toBe(true)
})

it('finds changes to code since a commit, but not to comments', () => {
  write('commented', '  /**\n   * One.\n   *\n   */\n// Two.\n')
  write('source', 'two')
  commit()
  write('untracked', 'three')
  expect(readTree(checkout).changedSince('HEAD~')).toEqual(['source', 'untracked'])
})

it('counts the CPU time of child processes', async () => {
  const busy = `"${process.execPath}" -e 'while (process.cpuUsage().user < 3e5);'`
  const { record } = await invoke([shell('a', `${busy}; true`)])
  expect(record.attempts[0].cpuSeconds).toBeGreaterThanOrEqual(0.3)
})

it('stops without a result when the tree changes during a step', async () => {
  const { text, hasPassed } = await invoke([
    shell('a'),
    shell('b', 'echo two > source'),
    shell('c'),
  ])
  expect(text).toMatch(/INCOMPLETE; 1 of 3 steps/)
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
  const { text } = await invoke([vitest('skips')])
  expect(text).toContain('skips.test.js > leases (redis is missing)\n')
  expect(text).toContain('skips.test.js > disk > full (needs root)\n')
  expect(text).toMatch(/SKIPPED; .* 0 passed, 0 failed, 3 skipped/)
  expect((await invoke([vitest('broken')])).text).toMatch(/Error: broken.*0 passed, 1 failed/s)
})

const awaiting = (name: string) =>
  `for try in $(seq 600); do grep -qx ${name} out/started && break; sleep 0.1; done; grep -qx ${name} out/started`

it('runs the parts in turn', async () => {
  const record = openRecord(checkout, 'gate')
  const parts = [
    { name: 'first', steps: [shell('a', 'sleep 0.3 && touch out/ended')] },
    { name: 'second', steps: [shell('b', 'test -e out/ended')] },
  ]
  await resume(record, parts, { print() {} })
  expect(summarize(record, parts).hasPassed).toBe(true)
})

it('runs a background part beside the others, at the lowest priority', async () => {
  const record = openRecord(checkout, 'gate')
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

engineSuiteWith(describe)(['redis', 'postgres'], 'a file that CI runs in part', () => {
  it('runs only the suites that CI skips, and reports an omitted engine', async () => {
    write(
      'suites.test.js',
      `import { engineSuiteWith } from ${JSON.stringify(resolve('src/api/testing/engines.ts'))}
    const suite = engineSuiteWith(describe)
    it('has no engine', () => expect.unreachable())
    suite('redis', 'outer', () => {
      it('is in CI', () => expect.unreachable())
      suite('postgres', 'inner', () => { it('is not', () => {}) })
    })
    suite('pgbouncer', 'absent', () => { it('cannot run', () => expect.unreachable()) })`,
    )
    write(
      'vitest.config.mjs',
      `import { builtModules } from ${JSON.stringify(resolve('scripts/tests/built-modules.ts'))}
    export default { plugins: [builtModules()] }`,
    )
    // An ordinary run fills Vitest's cache with a module that imports the kit without the gate's wrapper.
    const [file, ...parameters] = vitest('suites', '-t', 'is not').command
    const env = {
      ...process.env,
      HOLDFAST_OMITTED_ENGINES: undefined,
      HOLDFAST_STEP_REPORT: '/dev/null',
    }
    execFileSync(file, parameters, { env })
    const step = {
      ...vitest('suites', '-t', notInCi),
      environment: { HOLDFAST_CI_ENGINES: 'redis', HOLDFAST_OMITTED_ENGINES: 'pgbouncer' },
    }
    expect((await invoke([step])).text).toMatch(/PASSED.* 1 passed, 0 failed, 1 skipped/)
    expect((await invoke([step], { engines: ['pgbouncer'] })).text).toMatch(
      /Suites on pgbouncer did not run.*INCOMPLETE/s,
    )
    expect(openRecord(checkout, 'gate', { usable: ['pgbouncer'] }).attemptsOf(step)).toEqual([])
  })
})

describe('the search', () => {
  async function searchWith(steps, budgetMs: number) {
    const seedsPath = join(checkout, 'notes')
    const options = { budgetMs, seedsPath, print() {} }
    const [part] = await search(openRecord(checkout, 'search'), [{ name: 'part', steps }], options)
    return { finished: part.steps.length, seeds: JSON.parse(readFileSync(seedsPath, 'utf8')) }
  }
  const seeded = (seed: number, script: string) => ({
    ...shell(`${seed}`, script),
    origin: { seed },
  })
  beforeEach(() => write('notes', '[]'))

  it('ends at the first failure, and keeps its seed once', async () => {
    const steps = [seeded(1, 'true'), seeded(2, 'false'), seeded(3, 'false')]
    await searchWith(steps, 600_000)
    expect(await searchWith(steps, 600_000)).toEqual({ finished: 2, seeds: [{ seed: 2 }] })
  })

  it('stops a step at the end of the budget, which is no failure', async () => {
    expect(await searchWith([seeded(1, 'sleep 600')], 300)).toEqual({ finished: 0, seeds: [] })
  })
})
