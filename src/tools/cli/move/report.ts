/**
 * The summary that `holdfast move` prints.
 */

import { type Leftover, leftoversCountedMax } from '../../../core/ports/transfer/transfer.ts'
import type { MoveReport } from '../../move/move.ts'

const nameLabels = {
  jobs: 'name',
  queues: 'queue',
  logs: 'topic',
  records: 'space',
  rates: 'key',
  events: 'aggregate',
  audit: 'log',
  search: 'name',
}
/** The types of items that a user would count. The others are settings and bookkeeping. */
const itemLabels: Readonly<Record<string, readonly [one: string, many: string]>> = {
  'jobs job': ['job or run', 'jobs and runs'],
  'queues message': ['message or dead letter', 'messages and dead letters'],
  'logs entry': ['entry', 'entries'],
  'logs checkpoint': ['position of a group', 'positions of groups'],
  'records record': ['record', 'records'],
  'events entry': ['command', 'commands'],
  'audit entry': ['entry', 'entries'],
  'search document': ['document', 'documents'],
}
/** A smaller skew could be just the delay between reading the two clocks. */
const skewMsMax = 2_000

const formatCount = (count: number, singular: string, plural = `${singular}s`): string =>
  `${count.toLocaleString('en-US')} ${count === 1 ? singular : plural}`

function formatLeftover({ what, count, consequence }: Leftover): string {
  const number = `${count.toLocaleString('en-US')}${count >= leftoversCountedMax ? ' or more' : ''}`
  return `  ${what}: ${number}${consequence ? `; ${consequence}` : ''}`
}

export function formatReport(
  {
    ports,
    summaries,
    replaced,
    leftovers,
    oldIndexes,
    missingPorts,
    unsupported,
    skewMs,
  }: MoveReport,
  context: {
    readonly namespace: string
    readonly from: string
    readonly to: string
    readonly schema?: string | undefined
    readonly seconds: number
  },
): string {
  const { namespace, from, to, schema, seconds } = context
  const lines = [
    summaries === undefined
      ? `"${namespace}" was already moved from ${from} to ${to}.`
      : `Moved "${namespace}" from ${from} to ${to} in ${seconds.toFixed(1)} s. Both sides are equal.`,
  ]
  for (const { kind, names, counts } of summaries ?? []) {
    const items = Object.entries(counts).flatMap(([type, count]) => {
      const labels = itemLabels[`${kind} ${type}`]
      return labels ? [formatCount(count, ...labels)] : []
    })
    lines.push(`  ${kind.padEnd(8)} ${[formatCount(names, nameLabels[kind]), ...items].join(', ')}`)
  }
  if (replaced.length > 0) lines.push(`Deleted from the target first: ${replaced.join(', ')}.`)
  if (leftovers.length > 0) lines.push('Left in the source:', ...leftovers.map(formatLeftover))
  if (oldIndexes.length > 0) {
    lines.push(
      `The target already has search indexes (${oldIndexes.join(', ')}), which are out of date unless it has stayed the engine of search. ` +
        'One with `source` is filled again; if its table is in a third database, call reset() of its tableChanges. Drop any other, and write its documents again.',
    )
  }
  if (missingPorts.length > 0) {
    lines.push(
      `The target does not offer ${missingPorts.join(', ')}. If you use one of these ports, name another engine for it.`,
    )
  }
  if (unsupported.length > 0) {
    lines.push(
      `The target can lose writes, so ${unsupported.join(', ')} refuse to run on it. If you use them, move the records on with --ports records.`,
    )
  }
  if (Math.abs(skewMs) > skewMsMax) {
    const [side, effect] = skewMs < 0 ? ['behind', 'later'] : ['ahead', 'earlier']
    lines.push(
      `The target's clock is ${Math.round(Math.abs(skewMs) / 1_000)} s ${side}, so due times and expiries come that much ${effect}.`,
    )
  }
  const option = schema === undefined ? '' : `, with the option schema: ${JSON.stringify(schema)},`
  const kinds = summaries?.map(({ kind }) => kind) ?? []
  const named = [
    ...ports,
    ...(kinds.includes('events') || kinds.includes('audit') ? ['database'] : []),
    ...(kinds.includes('search') ? ['search'] : []),
  ]
  lines.push(
    `Name the target${option} as the engine of ${named.join(', ')}, and start your services.`,
  )
  return lines.join('\n')
}
