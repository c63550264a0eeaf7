/**
 * `node scripts/long-tests/mutation-sample/main.mjs [--area jobs|pool] --seed N [--size N] [TEST_FILE…]` scores CI's tests on a random
 * sample of mutants. The same command resumes. `tests/mutants/README.md` has the method.
 */
import { cpSync, existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { parseArgs } from 'node:util'
import { root } from '../../sources.mjs'
import { areas } from './areas.mjs'
import { createElimination } from './eliminate.mjs'
import { instrumentSample } from './instrument.mjs'
import { startRunner } from './runner.mjs'

const { values, positionals: namedFiles } = parseArgs({
  options: {
    area: { type: 'string', default: 'jobs' },
    seed: { type: 'string', default: '1' },
    size: { type: 'string' },
  },
  allowPositionals: true,
})
const area = areas[values.area]
if (area === undefined)
  throw new Error(`--area is "${values.area}"; expected ${Object.keys(areas).join(' or ')}`)
const size = Number(values.size ?? area.size)
const folder = join(tmpdir(), `holdfast-mutants-${values.area}-${values.seed}-${size}`)
const copy = join(folder, 'copy')
const statePath = join(folder, 'state.json')
const state = existsSync(statePath)
  ? JSON.parse(readFileSync(statePath, 'utf8'))
  : { ...(await instrumentSample(copy, area.sources, values.seed, size)), searched: [] }

function save() {
  writeFileSync(`${statePath}.new`, JSON.stringify(state))
  renameSync(`${statePath}.new`, statePath)
}

const surviving = (mutants) => mutants.filter(({ caughtBy }) => caughtBy === undefined)
const describe = ({ id, fileName, location: { start }, replacement }) =>
  `${id} ${fileName}:${start.line + 1}:${start.column + 1} ${replacement.replace(/\s+/g, ' ').slice(0, 80)}`

function markCaught(mutant, caughtBy) {
  mutant.caughtBy = caughtBy
  console.log(`caught ${describe(mutant)}`)
  save()
}

/** They are left to the second pass. */
const slowMutants = new Set()

/** The first pass switches mutants inside one worker; see `test-runner.mjs`. */
async function screen({ file, testIds }, singly = false) {
  if (testIds?.length === 0) return
  const candidates = surviving(state.mutants).filter((one) => !slowMutants.has(one))
  const { caught, tests, hasHung, active, failure, rest } = await runner.run(
    { file, testIds },
    { candidates, singly },
  )
  if (hasHung && active.length === 1)
    caught.push({ id: active[0], testId: failure.id, error: failure.error })
  for (const { id, testId, error } of caught) {
    const name = tests.find((test) => test.id === testId)?.name
    const mutant = candidates.find((one) => one.id === id)
    // A mutant can exceed the limits of this pass and still end, so a hang must also exceed that of the second.
    if (/^(event|CPU) limit$/.test(error)) await search({ file, testIds: [testId] }, [mutant], true)
    else markCaught(mutant, { file, name, error })
    if (mutant.caughtBy === undefined) slowMutants.add(mutant)
  }
  if (failure?.id === undefined) return
  if (hasHung && active.length > 0) await screen({ file, testIds: [failure.id] }, active.length > 1)
  await screen({ file, testIds: rest })
}

/**
 * The second pass starts a process with all these mutants active, and bisects a failure. This also reaches constants, child
 * processes and unhandled rejections. A failure that depends on real time must repeat.
 */
async function search({ file, testIds }, active, isControlled = false) {
  if (testIds?.length === 0 || active.length === 0) return
  const { failure, reached, rest } = await runner.run({ file, testIds }, { active })
  if (failure === undefined) return
  const { id, name, error } = failure
  const failed = { file, testIds: id === undefined ? testIds : [id] }
  const fails = async (mutants) => (await runner.run(failed, { active: mutants })).failure
  if (!isControlled && (await fails([]))) console.log(`fails without a mutant: ${file} ${name}`)
  else if (active.length === 1) {
    const mustRepeat = file.includes('.live.') || /timed out/i.test(error)
    if (!mustRepeat || (await fails(active))) markCaught(active[0], { file, name, error })
  } else {
    const suspects = active.filter((mutant) => reached.includes(mutant.id))
    const half = Math.ceil(suspects.length / 2)
    await search(failed, suspects.slice(0, half), true)
    await search(failed, suspects.slice(half), true)
  }
  if (id !== undefined)
    await search({ file, testIds: rest.filter((one) => one !== id) }, surviving(active))
}

async function once(key, work) {
  if (state.searched.includes(key)) return
  await work()
  state.searched.push(key)
  save()
  console.log(`${key}: ${surviving(state.mutants).length} left`)
}

async function scoreJobs() {
  for (const file of namedFiles) if (!file.includes('.live.')) await screen({ file })
  for (const file of namedFiles) await search({ file }, surviving(state.mutants))
  if (namedFiles.length > 0) return
  const filesOf = (project) =>
    runner.filesOf(project).filter((file) => area.tests[project].test(file))
  for (const file of [...filesOf('unit').reverse(), ...filesOf('simulations')])
    await once(`screen ${file}`, () => screen({ file }))
  for (const file of ['unit', 'simulations', 'live'].flatMap(filesOf)) {
    await once(file, () => search({ file }, surviving(state.mutants)))
  }
}

async function scorePool() {
  const eliminate = createElimination(runner, {
    survivors: () => surviving(state.mutants),
    markCaught,
    unmark(mutant) {
      mutant.caughtBy = undefined
      save()
    },
  })
  for (const file of namedFiles) {
    state.searched = state.searched.filter((other) => other !== file)
    await once(file, () => eliminate(file))
  }
  if (namedFiles.length > 0) return
  const all = ['unit', 'simulations', 'live'].flatMap(runner.filesOf)
  for (const file of all.filter((one) => area.tests[0].test(one) && !one.includes('simulation')))
    await once(`screen ${file}`, () => screen({ file }))
  for (const pattern of area.tests)
    for (const file of all.filter((one) => pattern.test(one)))
      await once(file, () => eliminate(file))
}

save()
for (const file of namedFiles) {
  // A test needs the helpers beside it.
  const path = join(file, '..')
  cpSync(join(root, path), join(copy, path), { recursive: true })
}
const runner = await startRunner(copy, area)
try {
  await (area === areas.jobs ? scoreJobs() : scorePool())
} finally {
  await runner.close()
}
const survivors = surviving(state.mutants)
for (const mutant of survivors) console.log(`survived ${describe(mutant)}`)
const { length } = state.mutants
console.log(
  `${length - survivors.length} of ${length} caught, drawn from ${state.population} at ${state.commit}; see ${statePath}`,
)
// Vitest sets the exit code when a mutant fails a test.
process.exitCode = 0
