/**
 * Runs tests of the instrumented copy with chosen mutants active. One Vitest server compiles each module once, and each run gets a
 * new worker process.
 */
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import process from 'node:process'
import { pathToFileURL } from 'node:url'
import { createVitest } from 'vitest/node'
import { serverSettings } from '../../../tests/features/sharding/pool/server-settings.mjs'

const config = `import config from './vitest.config.ts'
Object.assign(config.test, { globalSetup: [], fsModuleCache: false })
for (const { test } of config.test.projects) {
  Object.assign(test, { maxWorkers: 1, testTimeout: 120_000, provide: { testTimeout: 120_000 }, runner: './mutant-runner.mjs' })
}
export default config`

function readLog(path) {
  const log = {
    reached: [],
    reachedBy: new Map(),
    caught: [],
    started: [],
    active: [],
    hasHung: false,
  }
  for (const line of readFileSync(path, 'utf8').split('\n')) {
    const [kind, id, ...words] = line.split(' ')
    if (kind === 'hang') log.hasHung = true
    if (kind === 'mutant') log.reached.push(id)
    if (kind === 'mutant') log.reachedBy.get(log.started.at(-1))?.push(id)
    if (kind === 'test') log.reachedBy.set(id, [])
    if (kind === 'active') log.active = id.split(',').filter(Boolean)
    if (kind === 'caught')
      log.caught.push({ id, testId: log.started.at(-1), error: words.join(' ') })
    if (kind === 'test') Object.assign(log, { started: [...log.started, id], active: [] })
  }
  return log
}

function failureOf({ testModules, unhandledErrors }, tests, log) {
  const failed = tests.find(({ state }) => state === 'failed')
  if (failed !== undefined) return failed
  if (log.hasHung)
    return { ...tests.find(({ id }) => id === log.started.at(-1)), error: 'CPU limit' }
  const suites = testModules.flatMap((module) => [module, ...module.children.allSuites()])
  const [error] = [...suites.flatMap((suite) => suite.errors()), ...unhandledErrors]
  return error && { error: error.message }
}

export async function startRunner(copy, { engines, waitMsMax = Infinity }) {
  const logPath = join(copy, 'mutants.log')
  writeFileSync(join(copy, 'mutant.config.mjs'), config)
  copyFileSync(new URL('test-runner.mjs', import.meta.url), join(copy, 'mutant-runner.mjs'))
  process.chdir(copy)
  process.env.HOLDFAST_TEST_ENGINES ??= engines
  // `built-modules.ts` then gives the tests the modules of `dist`, which each new process loads much faster.
  process.argv.push('run')
  const vitest = await createVitest({
    config: 'mutant.config.mjs',
    project: ['unit', 'simulations', 'live'],
    watch: false,
    bail: 1,
    reporters: [{}],
  })
  await vitest.standalone()
  const specifications = await vitest.globTestSpecifications()
  const projects = new Map(specifications.map((one) => [relative(copy, one.moduleId), one.project]))

  const servers = []
  const serverUrls = {}

  /** Spares each run of the pool's tests the start of a server. Other suites would be skipped on a server that they cannot kill. */
  async function startServers() {
    const built = await import(pathToFileURL(join(copy, 'dist/api/testing/engines.js')))
    for (const engine of engines.split(',')) {
      servers.push(await built[`${engine}Server`]({ settings: serverSettings[engine] }))
      serverUrls[`HOLDFAST_TEST_${engine.toUpperCase()}`] = servers.at(-1).url
    }
  }

  async function close() {
    await vitest.close()
    for (const server of servers) await server.stop()
  }

  /** Runs tests of one file until the first failure; without `testIds`, all of them. */
  async function run({ file, testIds }, { active = [], candidates = [], singly = false }) {
    const sharesServers = /^tests\/features\/sharding\/pool\/.*\.live\./.test(file)
    if (sharesServers && servers.length === 0) await startServers()
    writeFileSync(logPath, '')
    const project = projects.get(file)
    project.config.env = {
      ...(sharesServers && serverUrls),
      HOLDFAST_MUTANTS: active.map(({ id }) => id).join(','),
      HOLDFAST_MUTANT_CANDIDATES: candidates.map(({ id }) => id).join(','),
      HOLDFAST_MUTANT_SINGLY: singly ? '1' : '',
      HOLDFAST_MUTANT_LOG: logPath,
      HOLDFAST_MUTANT_WAIT_MS: String(waitMsMax),
    }
    vitest.state.filesMap.clear()
    vitest.state.idMap.clear()
    const result = await vitest.runTestSpecifications([
      project.createSpecification(join(copy, file), { testIds }),
    ])
    const log = readLog(logPath)
    const tests = result.testModules
      .flatMap((module) => [...module.children.allTests()])
      .map((test) => ({
        id: test.id,
        name: test.fullName,
        state: test.result().state,
        error: test.result().errors?.[0]?.message?.slice(0, 200),
      }))
    const rest = (testIds ?? tests.map(({ id }) => id)).filter((id) => !log.started.includes(id))
    return { ...log, tests, rest, failure: failureOf(result, tests, log) }
  }

  const filesOf = (name) =>
    [...projects.keys()].filter((file) => projects.get(file).name === name).sort()
  return { run, filesOf, close }
}
