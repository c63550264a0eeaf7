/**
 * Runs steps within a time budget, and adds the seeds that fail to those of the release gate.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'
import { outcomeOf } from './record.mjs'
import { resume } from './resume.mjs'

function addSeed(path, origin) {
  const seeds = JSON.parse(readFileSync(path, 'utf8'))
  if (seeds.some((one) => isDeepStrictEqual(one, origin))) return
  writeFileSync(path, `${JSON.stringify([...seeds, origin], undefined, 2)}\n`)
}

/**
 * Each part starts steps during an equal share of the remaining time. Its `steps` may be endless. The end of the budget
 * stops the running step, which then has no result. The first failure ends the search, so that one bug adds one seed.
 *
 * @returns the parts, with only the steps that have a result.
 */
export async function search(record, parts, { budgetMs, seedsPath, signal, print = console.log }) {
  const endMs = Date.now() + budgetMs
  const budget = new AbortController()
  const timer = setTimeout(() => budget.abort(), budgetMs)
  signal?.addEventListener('abort', () => budget.abort())
  const finished = parts.map(({ name }) => ({ name, steps: [] }))
  try {
    for (const [index, { name, steps }] of parts.entries()) {
      const shareEndMs = Date.now() + (endMs - Date.now()) / (parts.length - index)
      for (const step of steps) {
        if (Date.now() >= shareEndMs) break
        await resume(record, [{ name, steps: [step] }], {
          rerunFailed: true,
          signal: budget.signal,
          print,
        })
        const outcome = outcomeOf(record.attemptsOf(step).at(-1))
        if (outcome === 'not run') return finished
        finished[index].steps.push(step)
        if (outcome !== 'FAILED') continue
        if (step.origin !== undefined) {
          addSeed(seedsPath, step.origin)
          print(
            `Added to ${seedsPath}. Commit it with the fix; npm run test:long -- seeds runs it.`,
          )
        }
        return finished
      }
    }
    return finished
  } finally {
    clearTimeout(timer)
  }
}
