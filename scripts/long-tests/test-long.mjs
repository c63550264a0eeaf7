/**
 * `npm run test:long [-- PART… PATH…]`: the release gate, which runs what CI omits, with fixed seeds. It stores each step's
 * result under a digest of its inputs, so the same command resumes, and after a change runs only the affected steps.
 *
 *   --plan          lists the steps with their committed times, and runs nothing
 *   --summary       prints the results so far, and runs nothing
 *   --write-times   copies the measured times to `times.json`, and runs nothing
 *   --export FILE   writes the results that count to one file, without their logs, and runs nothing
 *   --import FILE   first adds the results of such a file
 *   --rerun-failed  also runs the steps that failed
 *   --shard 1/4     runs one of four shares of the steps
 *   --all-engines   also runs the rarer engines whose code has not changed since the previous release
 */
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import process from 'node:process'
import { parseArgs } from 'node:util'
import { root } from '../sources.mjs'
import { allEngines } from './plan/engines.mjs'
import { prepareRun, readProject, seedsPath, timesPath } from './plan/project.mjs'
import { longestFirst, select, shardOf } from './plan/selection.mjs'
import { gateParts } from './plan/steps.mjs'
import { describePlan, updatedTimes } from './plan/times.mjs'
import { interruption } from './resumable/attempt.mjs'
import { openRecord } from './resumable/record.mjs'
import { dueSteps, resume } from './resumable/resume.mjs'
import { summarize } from './resumable/summary.mjs'

const flag = { type: 'boolean' }
const { values: options, positionals: words } = parseArgs({
  options: {
    plan: flag,
    summary: flag,
    'write-times': flag,
    export: { type: 'string' },
    import: { type: 'string' },
    'rerun-failed': flag,
    shard: { type: 'string', default: '1/1' },
    'all-engines': flag,
  },
  allowPositionals: true,
})
const readJson = (path) => JSON.parse(readFileSync(path, 'utf8'))
const countOf = (some) => some.flatMap(({ steps }) => steps).length

/** The check for leaks in the soak of jobs needs 30. */
const soakMinutes = process.env.HOLDFAST_SOAK_MINUTES ?? '30'
// Otherwise it would be part of every step's key.
delete process.env.HOLDFAST_SOAK_MINUTES

const project = await readProject({
  hasAllEngines: options['all-engines'] || options['write-times'],
})
const { engines, usable, release } = project
const record = openRecord(root, 'test-long', project)
if (options.import) record.merge(readJson(options.import))
const times = readJson(timesPath)
const gate = gateParts(project, readJson(seedsPath), soakMinutes)
const parts = longestFirst(shardOf(select(gate, words), options.shard, times), times)

function printScope() {
  const list = (all, some) => all.filter((one) => !some.includes(one)).join(' ') || 'none'
  console.log(`Selected: ${countOf(parts)} of the gate's ${countOf(gate)} steps`)
  console.log(
    `Engines whose code is as in ${release}, and which are omitted: ${list(allEngines, engines)}`,
  )
  console.log(`Engines that are needed, but not installed: ${list(engines, usable)}`)
  console.log(`Results and logs: ${record.folder}\n`)
}

function writeJson(path, value) {
  const formatter = ['--no-install', 'biome', 'format', '--stdin-file-path=data.json']
  const input = JSON.stringify(value)
  writeFileSync(path, execFileSync('npx', formatter, { cwd: root, input, maxBuffer: Infinity }))
}

if (options['write-times']) {
  const updated = updatedTimes(times, gate, record.attempts)
  writeJson(timesPath, updated)
  console.log(`${timesPath} has the times of ${Object.keys(updated).length} steps`)
} else if (options.export) {
  const attempts = parts.flatMap(({ steps }) => steps.flatMap(record.attemptsOf))
  writeJson(options.export, attempts)
  console.log(`${options.export} has ${attempts.length} results`)
} else if (options.plan) {
  printScope()
  console.log(describePlan(record, parts, times, engines))
} else {
  printScope()
  const rerunFailed = options['rerun-failed']
  if (!options.summary && parts.some((part) => dueSteps(record, part, rerunFailed).length > 0)) {
    prepareRun(project)
    await resume(record, parts, { rerunFailed, signal: interruption() })
  }
  const { text, hasPassed } = summarize(record, parts, engines)
  console.log(`\n${text}`)
  if (/^FAILED/m.test(text)) console.log('--rerun-failed runs the failed steps again.')
  process.exitCode = hasPassed ? 0 : 1
}
