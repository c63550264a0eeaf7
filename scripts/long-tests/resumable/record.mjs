/**
 * The stored results of steps. A result counts for as long as the step's command, environment and input files are the
 * same. Each attempt is one file, so copying a folder into another merges the results of two machines.
 */
import { mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import process from 'node:process'
import { digestOf, readTree } from '../plan/tree.mjs'

export const titleOf = (part, step) => `${part.name}: ${step.name}`

export function outcomeOf(attempt) {
  if (attempt === undefined) return 'not run'
  if (attempt.failed > 0) return 'FAILED'
  return attempt.passed > 0 ? 'ok' : 'skipped'
}

const byStart = (one, other) => one.startedAtMs - other.startedAtMs

/** `usable` are the engines that can run now. A pass without one of them no longer counts. */
export function openRecord(checkout, name, { tree = readTree(checkout), usable = [] } = {}) {
  const folder = join(checkout, 'out', name)
  mkdirSync(folder, { recursive: true })
  const attempts = readdirSync(folder)
    .filter((file) => file.endsWith('.json'))
    .map((file) => JSON.parse(readFileSync(join(folder, file), 'utf8')))
    .sort(byStart)
  // Such a variable can narrow a test, or point it at another build.
  const inherited = Object.entries(process.env)
    .filter(([key]) => key.startsWith('HOLDFAST_'))
    .sort()

  function keyIn({ digests }, { command, environment, isInput }) {
    const call = JSON.stringify([process.version, inherited, command, environment])
    const portable = call.replaceAll(process.execPath, 'node').replaceAll(checkout, '.')
    return digestOf([portable, ...[...digests].filter(([path]) => isInput(path))].join('\n'))
  }
  const keys = new WeakMap()
  function keyOf(step) {
    if (!keys.has(step)) keys.set(step, keyIn(tree, step))
    return keys.get(step)
  }
  const counts = ({ failed, omitted }) => failed > 0 || !omitted.some((one) => usable.includes(one))

  function store(attempt) {
    attempts.push(attempt)
    const path = join(folder, `${attempt.log}.json`)
    writeFileSync(`${path}.new`, JSON.stringify(attempt, undefined, 1), { flush: true })
    renameSync(`${path}.new`, path)
  }

  return {
    folder,
    attempts,
    attemptsOf: (step) => attempts.filter((one) => one.key === keyOf(step) && counts(one)),
    /** Whether the inputs of the steps are still as they were when the record was opened. */
    isCurrent(steps) {
      const now = readTree(checkout)
      return steps.every((step) => keyIn(now, step) === keyOf(step))
    },
    add: (step, attempt) => store({ ...attempt, key: keyOf(step) }),
    /** Adds the attempts of another record. They keep their keys, so they count only for the same inputs. */
    merge(others) {
      for (const other of others) if (!attempts.some(({ log }) => log === other.log)) store(other)
      attempts.sort(byStart)
    },
  }
}
