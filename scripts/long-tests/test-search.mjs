/**
 * `npm run test:search [-- PART… PATH…]`: tests of volume, the simulations over all their seeds, and random seeds, within a
 * time budget. The parts are `volume`, `trials` and `random`. A later run continues the first two.
 *
 *   --minutes 60  the budget, after the build
 *   --seed N      the first seed of `random`; by default a random one
 */
import { randomInt } from 'node:crypto'
import process from 'node:process'
import { parseArgs } from 'node:util'
import { root } from '../sources.mjs'
import { prepareRun, readProject, seedsPath } from './plan/project.mjs'
import { select } from './plan/selection.mjs'
import { randomSteps, trialSteps, volumeSteps } from './plan/steps.mjs'
import { interruption } from './resumable/attempt.mjs'
import { openRecord } from './resumable/record.mjs'
import { search } from './resumable/search.mjs'
import { summarize } from './resumable/summary.mjs'

const { values: options, positionals: words } = parseArgs({
  options: { minutes: { type: 'string', default: '60' }, seed: { type: 'string' } },
  allowPositionals: true,
})
const budgetMs = Number(options.minutes) * 60_000
const firstSeed = Number(options.seed ?? randomInt(100_000_000))
if (!(budgetMs > 0 && budgetMs < 2 ** 31) || !Number.isSafeInteger(firstSeed)) {
  throw new Error('Expected --minutes above 0 and up to 35,000, and a whole number for --seed')
}

const project = await readProject({ hasAllEngines: true })
const record = openRecord(root, 'test-search', project)

/** More than one step uses. */
const seedsPerRound = 100

/** The seed also chooses the first step, so that short searches do not all run the same ones. */
function* rounds(chosen) {
  const names = chosen.map(({ origin }) => origin.step)
  const first = firstSeed % names.length
  for (let seed = firstSeed; ; seed += seedsPerRound) {
    const steps = randomSteps(project, seed).filter(({ origin }) => names.includes(origin.step))
    yield* [...steps.slice(first), ...steps.slice(0, first)]
  }
}

const parts = select(
  [
    { name: 'volume', steps: volumeSteps(project) },
    { name: 'trials', steps: trialSteps(project) },
    { name: 'random', steps: randomSteps(project, firstSeed) },
  ],
  words,
)
console.log(`The first seed is ${firstSeed}. Results and logs are in ${record.folder}`)
prepareRun(project)
const finished = await search(
  record,
  parts.map((part) => (part.name === 'random' ? { ...part, steps: rounds(part.steps) } : part)),
  { budgetMs, seedsPath, signal: interruption() },
)
const { text, hasPassed } = summarize(record, finished)
console.log(`\n${text}`)
for (const { name, steps } of parts.filter((part) => part.name !== 'random')) {
  const left = steps.filter((step) => record.attemptsOf(step).length === 0)
  console.log(`${name}: ${left.length} of ${steps.length} steps are left for a later run`)
}
process.exitCode = hasPassed ? 0 : 1
