/**
 * The summary of a record, over all the invocations that contributed to it.
 */
import { outcomeOf, titleOf } from './record.mjs'

function totalsOf(steps) {
  const sum = (field) => steps.reduce((total, { last }) => total + (last?.[field] ?? 0), 0)
  const finished = steps.filter(({ last }) => last !== undefined).length
  const tests = `${sum('passed')} passed, ${sum('failed')} failed, ${sum('skipped')} skipped`
  return `${finished} of ${steps.length} steps, ${Math.round(sum('seconds'))} s, ${Math.round(sum('cpuSeconds'))} s of CPU time: ${tests}`
}

const failureLines = ({ title, attempts }) =>
  attempts.flatMap(({ failed, log, failures }, index) =>
    failed > 0 ? [`${title} failed in attempt ${index + 1} (${log})`, ...failures] : [],
  )

const section = (heading, lines) =>
  lines.length === 0 ? [] : [heading, ...lines.map((line) => `  ${line}`), '']

/** A run is incomplete if it omitted suites on one of `engines`. */
export function summarize(record, parts, engines = []) {
  const stepsOf = (part) =>
    part.steps.map((step) => {
      const title = titleOf(part, step)
      const attempts = record.attemptsOf(step)
      return { title, attempts, last: attempts.at(-1) }
    })
  const steps = parts.flatMap(stepsOf)
  const having = (outcome) => steps.filter(({ last }) => outcomeOf(last) === outcome)
  const rerun = steps.filter(({ attempts, last }) => attempts.length > 1 && last.failed === 0)
  const gaps = engines
    .filter((engine) => steps.some(({ last }) => last?.omitted.includes(engine)))
    .map((engine) => `Suites on ${engine} did not run: see scripts/install-engines.sh`)
  if (!record.isCurrent(parts.flatMap((part) => part.steps))) {
    gaps.push('Files have changed since the start: run the command again')
  }
  let verdict = having('ok').length > 0 ? 'PASSED' : 'SKIPPED'
  if (having('not run').length > 0 || gaps.length > 0) verdict = 'INCOMPLETE'
  if (having('FAILED').length > 0) verdict = 'FAILED'
  const rerunNote = rerun.length > 0 ? ` (steps that needed a rerun: ${rerun.length})` : ''
  const lines = [
    ...section(
      'Skipped:',
      steps.flatMap(({ last }) => last?.skips ?? []),
    ),
    ...section('Failed, but not when rerun:', rerun.flatMap(failureLines)),
    ...section('Failed:', having('FAILED').flatMap(failureLines)),
    ...section('Missing:', gaps),
    ...parts.map((part) => `${part.name.padEnd(12)} ${totalsOf(stepsOf(part))}`),
    `${verdict}${rerunNote}; ${totalsOf(steps)}`,
  ]
  return { text: lines.join('\n'), hasPassed: verdict === 'PASSED' }
}
