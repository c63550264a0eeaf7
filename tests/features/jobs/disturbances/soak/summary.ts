/** The figures of a soak. */
import { keyOf } from '../checker.ts'
import { ofType, type Recorded } from '../history.ts'
import { type Trend, trends } from './rules.ts'

function tally(names: readonly string[]): string {
  const counts = new Map<string, number>()
  for (const name of names) counts.set(name, (counts.get(name) ?? 0) + 1)
  return [...counts].map(([name, count]) => `${count} ${name}`).join(', ') || 'none'
}

function withRepeats(keys: readonly string[]): string {
  const { size } = new Set(keys)
  return `${size}, and ${keys.length - size} repeats`
}

function describe({ measure, of, medians }: Trend): string {
  const isCount = measure === 'entries' || measure === 'connections'
  return `  ${measure} of ${of}: ${medians.map((value) => (isCount ? value : `${(value / 1e6).toFixed(1)} MB`)).join(', ')}`
}

export function summary(events: readonly Recorded[]): string[] {
  const submitted = ofType(events, 'submitted')
  const kinds = new Map(
    submitted.map(({ id, role, hasOneAttempt }) => [id, hasOneAttempt ? 'one attempt' : role]),
  )
  const ends = ofType(events, 'ended').map(({ id, status }) =>
    status === 'completed' ? status : `${status} (${kinds.get(id) ?? 'healthy'})`,
  )
  const effects = ofType(events, 'finished').filter(({ hasResult }) => hasResult)
  const dueTimes = ofType(events, 'due').map(({ schedule, dueMs }) => `${schedule}@${dueMs}`)
  return [
    `disturbances: ${tally(ofType(events, 'disturbed').map(({ kind }) => kind))}`,
    `processes: ${tally(ofType(events, 'exited').map(({ how }) => how))}`,
    `submitted: ${tally(submitted.map(({ name }) => name))}`,
    `ended: ${tally(ends)}`,
    `failed calls: ${tally(ofType(events, 'call-failed').map(({ outcome }) => outcome ?? 'in a transaction of the application'))}`,
    `effects: ${withRepeats(effects.map(keyOf))}`,
    `due times: ${withRepeats(dueTimes)}`,
    `most connections: ${ofType(events, 'connections').reduce((peak, { count }) => Math.max(peak, count), 0)}`,
    'medians of each third:',
    ...trends(events)
      .filter(({ medians }) => medians.some((value) => value > 0))
      .map(describe),
  ]
}
