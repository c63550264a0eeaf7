/**
 * Writes docs/reference/events.md from the event catalogue; with `--check` it only says whether the page is up to date.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import process from 'node:process'
import ts from 'typescript'
import { eventSections } from '../../src/core/observability/event-catalogue.ts'
import { root } from '../sources.mjs'

/** A list item with the fields of each member of the interface `Events`. */
function listenerEvents() {
  const path = join(root, 'src/core/ports/node.ts')
  const { statements } = ts.createSourceFile(
    path,
    readFileSync(path, 'utf8'),
    ts.ScriptTarget.ES2023,
  )
  const { members } = statements.find(({ name }) => name?.text === 'Events')
  const types = new Map(members.map(({ name, type }) => [name.text, type]))
  return [...types].map(([event, type]) => {
    const fields = type.members ?? types.get(type.indexType.literal.text).members
    return `- \`${event}\`: ${fields.map(({ name }) => `*${name.text}*`).join(', ')}`
  })
}

const plain = (sentence) => sentence.replace(/[[\]]/g, '').replace(/\{(\w+)(?:\|\w+)?\}/g, '*$1*')

const levels = ({ level, except }) =>
  except === undefined ? level : `${level}; ${except.level} if *${except.field}* is ${except.value}`

const sections = Object.entries(eventSections).map(([title, events]) => {
  const rows = Object.entries(events).map(
    ([name, event]) => `- \`${name}\` (${levels(event)}): ${plain(event.sentence)}`,
  )
  return [`## ${title}`, '', ...rows].join('\n')
})
const page = `# Events

<!-- Written by \`node scripts/docs/events-page.mjs\` from src/core/observability/event-catalogue.ts. -->

These are the events that a node logs, with their levels and messages.
Words in *italics* are fields of the event, and a part whose field is missing is left out.
*next* is the retry and its delay, or what happens instead. The level \`error\` means that an operator must act or work is lost;
\`warn\` means that the node continues, but something is wrong.

- By default, warnings, errors and recoveries are written to standard error. Of identical events, the first five in ten seconds are
  written and the rest are counted. Background tasks that meet one slow store share one warning and a summary. The write is that of \`console.error\`, so a pipe that is not read can block the process.
- \`holdfast({ observe: [logger(pino())] })\` sends all events to your logger, with their fields. A failure that another background task has just reported gets the level \`debug\`. \`observe: []\` turns logging off.
- An observer that throws affects neither the work nor the other observers.
- Regardless of \`observe\`, each event is published on \`node:diagnostics_channel\` as \`holdfast:EVENT\`, and each span on the
  \`TracingChannel\` \`holdfast:SPAN\`.

## Events for listeners

\`node.on(name, listener)\` receives only the following events, in the process where they happen. They are separate from the log events below.

${listenerEvents().join('\n')}

For a listener, \`jobFailed\` means that a background job has failed its last attempt or was refused. In the log, that is \`jobGivenUp\`;
the log event \`jobFailed\` belongs to MapReduce and other batch computations.

${sections.join('\n\n')}
`

const path = join(root, 'docs/reference/events.md')
if (!process.argv.includes('--check')) writeFileSync(path, page)
else if (readFileSync(path, 'utf8') !== page) {
  process.stderr.write('docs/reference/events.md is old: run "node scripts/docs/events-page.mjs"\n')
  process.exitCode = 1
}
