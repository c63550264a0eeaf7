/** What the release gate runs, and which changes invalidate a result. */
import { describe, expect, it } from 'vitest'
import { allEngines, dueEngines } from '../../scripts/long-tests/plan/engines.mjs'
import { referenceGraph } from '../../scripts/long-tests/plan/inputs.mjs'
import { select, shardOf } from '../../scripts/long-tests/plan/selection.mjs'
import { gateParts, volumeSteps } from '../../scripts/long-tests/plan/steps.mjs'
import { describePlan, updatedTimes } from '../../scripts/long-tests/plan/times.mjs'
import { engineNames } from '../../src/testing/engines/availability.ts'

const treeOf = (files: Record<string, string>) => ({
  digests: new Map(Object.entries(files)),
  read: (path: string) => files[path] ?? '',
})
const partOf = (name: string, names: string[], concurrency = 1) => ({
  name,
  concurrency,
  steps: names.map((step) => ({ name: step })),
})
const namesIn = (parts) => parts.flatMap(({ steps }) => steps.map(({ name }) => name))

describe('the inputs of a test', () => {
  const test = 'tests/features/coordination/a.long.test.ts'
  const always = [
    'package-lock.json',
    'scripts/build/build.mjs',
    'src/core/runtime/worker.ts',
    'tests/features/coordination/fixture.json',
  ]
  const jobs = ['src/api/jobs.ts', 'src/features/jobs/job.ts']
  const product = [...jobs, 'examples/a.mjs']
  const pages = ['docs/a.md', 'README.md']
  const others = ['tests/features/coordination/b.test.ts', 'tests/features/jobs/child.mjs']
  const paths = [...always, ...product, ...pages, ...others, 'scripts/long-tests/times.json']

  it.each([
    ["/** See 'docs/a.md'. */", []],
    ["import 'holdfast/jobs'", jobs],
    ["new URL('../jobs/child.mjs', import.meta.url)", [...jobs, 'tests/features/jobs/child.mjs']],
    ["import 'node:child_process'", product],
    ['await import(name)', product],
    ["read('docs/a.md')", ['docs/a.md']],
    ["path.endsWith('.md')", [...product, ...pages]],
    ['import { installedPackage }', [...product, ...pages]],
    ["git('ls-files')", [...product, ...pages, ...others]],
  ])('with %s', (text, added) => {
    const tree = treeOf({
      ...Object.fromEntries(paths.map((path) => [path, ''])),
      'src/api/jobs.ts': "export { job } from '../features/jobs/job.ts'",
      'tests/features/jobs/child.mjs': "import 'holdfast/jobs'",
      [test]: text,
    })
    const isInput = referenceGraph(tree).inputsOf([test])
    expect([test, ...paths].filter(isInput)).toEqual([test, ...always, ...added])
  })
})

describe('rarer engines', () => {
  const tree = treeOf({
    'src/drivers/kafka/driver.ts': "import '../shared/log.ts'",
    'src/drivers/shared/log.ts': "import '../../core/ports/log-store.ts'",
    'src/core/ports/log-store.ts': '',
  })

  it.each([
    ['src/drivers/kafka/deleted.ts', ['kafka']],
    ['src/drivers/shared/log.ts', ['kafka']],
    ['src/core/ports/log-store.ts', ['kafka']],
    ['src/drivers/redis/leases.ts', ['redis8', 'valkey', 'redisson']],
    ['src/drivers/kafka/README.md', []],
    ['src/core/ports/rate-store.ts', []],
  ])('that a change to %s makes due: %j', (path, due) => {
    expect(dueEngines(tree, referenceGraph(tree), [path])).toEqual([
      'redis',
      'postgres',
      'pgbouncer',
      'mariadb',
      'mysql',
      ...due,
    ])
  })

  it('all have a rule', () => {
    expect(allEngines.toSorted()).toEqual(engineNames.toSorted())
  })
})

describe('the gate', () => {
  const texts = {
    'tests/a/plain.long.test.ts': '',
    'tests/a/large.long.test.ts': 'env.HOLDFAST_VOLUME',
    'tests/tools/move/jobs/million.long.test.ts': '',
    'tests/drivers/kafka/a.long.test.ts': '',
    'tests/a/same.live.test.ts': "suite('redis'); suite('kafka')",
    'tests/features/jobs/same.live.test.ts': "suite('mysql')",
    'tests/a/more.live.test.ts': "suite('mysql')",
    'tests/a/sized.live.test.ts': 'isFull ? 10 : 1',
  }
  const named = (piece: string) => Object.keys(texts).filter((path) => path.includes(piece))
  const project = {
    graph: referenceGraph(treeOf(texts)),
    engines: ['redis', 'mysql'],
    files: {
      long: named('.long.'),
      live: named('.live.'),
      unit: [],
      simulations: ['tests/a/a.sim.test.ts'],
      trials: ['tests/a/a.sim.test.ts', 'tests/b/b.sim.test.ts'],
    },
  }

  it('leaves out what CI runs, volume, and the drivers that are not due', () => {
    expect(namesIn(select(gateParts(project, [], '30'), ['simulations', 'engines']))).toEqual([
      'tests/b',
      ...['plain', 'large', 'more', 'sized'].flatMap(named),
    ])
    expect(volumeSteps(project).map(({ name }) => name)).toEqual(
      ['large', 'million'].flatMap(named),
    )
  })

  it('runs the seeds that failed in the search', () => {
    const seeds = [{ step: 'simulate saga', seed: 77 }, { step: 'tests/a' }]
    const [{ steps }] = select(gateParts(project, seeds, '30'), ['seeds'])
    expect(steps[0].command.join(' ')).toMatch(/simulate saga .* --seed 77$/)
    expect(steps[1].command).toContain('tests/a/a.sim.test.ts')
    expect(() => gateParts(project, [{ step: 'gone', seed: 1 }], '30')).toThrow('"gone"')
  })
})

it('selects by part and path, and refuses a word that selects nothing', () => {
  const parts = [partOf('engines', ['jobs/a', 'data/b']), partOf('soak', ['jobs/c', 'data/d'])]
  expect(namesIn(select(parts, ['jobs/']))).toEqual(['jobs/a', 'jobs/c'])
  expect(namesIn(select(parts, ['soak', 'jobs/']))).toEqual(['jobs/c'])
  expect(() => select(parts, ['jobs/', 'dta/'])).toThrow('"dta/" matches no step')
})

it('gives each step to one shard, balances their times, and keeps the soaks together', () => {
  const parts = [partOf('p', [...'abcde']), partOf('soak', [...'xy'], 2)]
  const times = { 'p: a': { seconds: 4 }, 'p: b': { seconds: 9 }, 'p: c': { seconds: 5 } }
  const shards = ['1/2', '2/2'].map((shard) => namesIn(shardOf(parts, shard, times)).join(''))
  expect(shards).toEqual(['be', 'acdxy'])
  for (const shard of ['0/2', '3/2', '1']) expect(() => shardOf(parts, shard, times)).toThrow('i/n')
})

it('takes times only from passes, and counts the steps that have none', () => {
  const parts = [partOf('p', ['passed', 'failed', 'skipped', 'earlier'])]
  const time = { seconds: 60, cpuSeconds: 30, load: 1 }
  const attempt = { ...time, passed: 1, failed: 0, skipped: 1, omitted: ['nats'] }
  const times = updatedTimes({ 'p: earlier': time, 'p: deleted': time }, parts, [
    { ...attempt, title: 'p: passed' },
    { ...attempt, title: 'p: failed', failed: 1 },
    { ...attempt, title: 'p: skipped', passed: 0 },
  ])
  expect(times).toEqual({ 'p: earlier': time, 'p: passed': { ...time, omitted: ['nats'] } })
  const plan = describePlan({ attemptsOf: () => [] }, parts, times, ['nats'])
  expect(plan).toContain(
    '4 steps, 2 without a recorded time; the other 2 sum to 2.0 minutes, and 1.0 of CPU time',
  )
  expect(plan).toContain('p: passed (timed without nats)')
})
