/**
 * The committed times of the gate's steps, and the plan that shows them.
 */
import { outcomeOf, titleOf } from '../resumable/record.mjs'

/** A step that was skipped says nothing about its cost, unless it had nothing to run. */
const isMeasurement = ({ passed, failed, skipped }) => failed === 0 && (passed > 0 || skipped === 0)

/** The earlier times, updated with the last pass of each step. Titles that are not in `parts` are dropped. */
export function updatedTimes(times, parts, attempts) {
  const titles = parts.flatMap((part) => part.steps.map((step) => titleOf(part, step)))
  const entries = titles.sort().map((title) => {
    const last = attempts.findLast((one) => one.title === title && isMeasurement(one))
    if (last === undefined) return [title, times[title]]
    const { seconds, cpuSeconds, load, omitted } = last
    return [title, { seconds, cpuSeconds, load, ...(omitted.length > 0 && { omitted }) }]
  })
  return Object.fromEntries(entries.filter(([, time]) => time !== undefined))
}

function totalsOf(rows) {
  const timed = rows.filter(({ time }) => time !== undefined)
  const untimed = `${rows.length} steps, ${rows.length - timed.length} without a recorded time`
  if (timed.length === 0) return untimed
  const minutes = (field) => (timed.reduce((sum, { time }) => sum + time[field], 0) / 60).toFixed(1)
  return `${untimed}; the other ${timed.length} sum to ${minutes('seconds')} minutes, and ${minutes('cpuSeconds')} of CPU time`
}

export function describePlan(record, parts, times, engines) {
  const rows = parts.flatMap((part) =>
    part.steps.map((step) => {
      const title = titleOf(part, step)
      return { part, title, time: times[title], outcome: outcomeOf(record.attemptsOf(step).at(-1)) }
    }),
  )
  const cell = (value = '?') => String(value).padStart(8)
  function lineOf({ title, time, outcome }) {
    const lacking = time?.omitted?.filter((engine) => engines.includes(engine)) ?? []
    const note = lacking.length > 0 ? ` (timed without ${lacking.join(', ')})` : ''
    return `${cell(time?.seconds)}${cell(time?.cpuSeconds)}${cell(time?.load)}  ${outcome.padEnd(8)}${title}${note}`
  }
  const total = (name, isCounted) => `${name.padEnd(12)} ${totalsOf(rows.filter(isCounted))}`
  return [
    `${cell('seconds')}${cell('CPU')}${cell('load')}  result  step`,
    ...rows.map(lineOf),
    '',
    ...parts.map((part) => total(part.name, (row) => row.part === part)),
    total('all', () => true),
    total('not run', ({ outcome }) => outcome === 'not run'),
  ].join('\n')
}
